/** With `--import`, a process runs as if on the system `PLATFORM`, whose only programs are those below `TMPDIR`. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';

const root = tmpdir();
const { accessSync } = fs;

fs.accessSync = (path, mode) => {
  if (!String(path).startsWith(root)) throw new Error(`${String(path)} is not a part of the imitated system.`);
  accessSync(path, mode);
};
syncBuiltinESMExports();
Object.defineProperty(process, 'platform', { value: process.env.PLATFORM });
