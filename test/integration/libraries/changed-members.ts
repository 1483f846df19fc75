import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { fencedTransaction } from '../../../lib/fencing/index.js';
import { SUBJECTS } from './differential/subjects.js';

// Runs two guarded transactions with a library in the working directory. Arguments: the library, and the URL of PostgreSQL.
const [library, url] = process.argv.slice(2);
const warnings: string[] = [];
process.on('warning', ({ name, message }) => name === 'LockOptionsWarning' && warnings.push(message));

const client = await SUBJECTS[library!]!.open(createRequire(join(process.cwd(), 'package.json')), 'postgres', url!);
for (const token of [1, 2]) {
  const update = `UPDATE account SET balance = ${token} WHERE id = 1`;
  await fencedTransaction(
    client.root,
    { resource: 'account', token },
    async (tx) => void (await client.query(tx, update)),
  );
}
await client.close();
await setImmediate();
process.stdout.write(JSON.stringify(warnings));
