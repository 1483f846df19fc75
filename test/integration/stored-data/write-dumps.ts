/** Writes the dumps of the last format in formats.ts, with the code in the working tree. See README.md. */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { FORMATS, STORE_NAMES } from './formats.js';
import { writeDumps } from './scenario.js';
import { startStore } from './stores.js';

// Owners and runs name their process.
os.hostname = () => 'shop-1';
syncBuiltinESMExports();
Object.defineProperty(process, 'pid', { value: 1 });

const stores = await Promise.all(STORE_NAMES.map(startStore));
await writeDumps(FORMATS.at(-1)!, stores).finally(() => Promise.all(stores.map((store) => store.stop())));
