import { Test } from '@nestjs/testing';
import { instruments, observeModule } from './instruments.js';

// The runner loads this before each test file of the projects that have INSTRUMENT in their environment: Nest then passes every instance through that instrument.

const name = process.env['INSTRUMENT'];
if (name === undefined || !(name in instruments)) throw new Error(`There is no instrument ${String(name)}.`);
const instrument = { instanceDecorator: instruments[name as keyof typeof instruments] };

const { createTestingModule } = Test;
Test.createTestingModule = (metadata, options) => {
  const imports = [...(name === 'observe' ? [observeModule] : []), ...(metadata.imports ?? [])];
  return createTestingModule.call(Test, { ...metadata, imports }, { instrument, ...options });
};
