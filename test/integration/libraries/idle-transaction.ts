/** Runs in a process of its own, which an uncaught error of a library ends. Jest also can't load MikroORM 7. */
import { AsyncResource } from 'node:async_hooks';
import { createRequire } from 'node:module';
import { runInThisContext } from 'node:vm';
import { fencedTransaction } from '../../../lib/fencing/index.js';
import { LIBRARIES } from './sql-libraries.js';

export interface Recipe {
  /** The `package.json` of the installed libraries. */
  readonly manifest: string;
  readonly library: string;
  /** A parameter for the URL, or a property of the options, as the page writes it. */
  readonly setting: string;
}

/**
 * Lets a holder stand still in its transaction until the next holder has committed. The connections end with the process,
 * because `close()` of MikroORM 7 hangs after a failed rollback, also without a guarded write.
 */
export async function stall({ manifest, library: name, setting }: Recipe, url: string, resource: string) {
  const load = createRequire(manifest);
  const open = LIBRARIES[name]!;
  const library = await (setting.startsWith('?')
    ? open(load, 'postgres', url + setting)
    : open(load, 'postgres', url, undefined, runInThisContext(`({ ${setting} })`)));
  const next = await LIBRARIES['driver']!(load, 'postgres', url);
  // In the async context of the first holder, this would be a nested call.
  const writeAsNextHolder = AsyncResource.bind(() =>
    fencedTransaction(next.root, { resource, token: 2 }, () => undefined),
  );
  let limit: string | undefined;
  let hasNextCommitted = false;
  const outcome = await fencedTransaction(library.root, { resource, token: 1 }, async (tx) => {
    const result = await library.query(tx, "SELECT current_setting('idle_in_transaction_session_timeout') AS value");
    limit = /"value":"(\w+)"/.exec(JSON.stringify(result.rows ?? result))?.[1];
    // The test doesn't wait for the real limit.
    await library.query(tx, 'SET LOCAL idle_in_transaction_session_timeout = 1');
    await writeAsNextHolder();
    hasNextCommitted = true;
  }).then(
    () => 'committed',
    () => 'failed',
  );
  const later = await fencedTransaction(library.root, { resource, token: 3 }, () => 'committed');
  return { limit, hasNextCommitted, outcome, later };
}
