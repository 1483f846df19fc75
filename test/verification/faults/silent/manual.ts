import { readFileSync } from 'node:fs';
import { runInNewContext } from 'node:vm';

const LINES = readFileSync(new URL('../../../../docs/redis.md', import.meta.url), 'utf8').split('\n');

/** Returns the options that the table in "Your own client" advises under this condition. */
function advisedIf(condition: string): object {
  const cells = LINES.filter((line) => line.startsWith(`| ${condition} |`)).map((line) => line.split('|')[2]!);
  const options = [...cells.join().matchAll(/`(\w+: [^`]+)`/g)].map(([, option]) => option);
  if (options.length === 0) throw new Error(`docs/redis.md advises no options for "${condition}"`);
  return runInNewContext(`({ ${options.join()} })`) as object;
}

export const ONE_ADDRESS = advisedIf('One address leads to the current primary');
export const SENTINEL = advisedIf('You use Sentinel');
