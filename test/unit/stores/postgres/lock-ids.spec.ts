import { expect, it } from '@jest/globals';
import { lockId } from '../../../../lib/stores/postgres/sql/schema.js';
import type { ReconnectingSession } from '../../../../lib/stores/postgres/session/reconnecting-session.js';
import { ScriptedServer } from './scripted-server.js';

it('A connection calculates the id of a key once, and forgets it after many other keys', async () => {
  const connection: ReconnectingSession = Reflect.get(await new ScriptedServer().openStore(), 'connection');
  const id = connection.idOf('order:0');
  expect(connection.idOf('order:0')).toBe(id);
  for (let other = 1; other <= 2000; other++) connection.idOf(`order:${other}`);
  expect(connection.idOf('order:0')).not.toBe(id);
  expect(connection.idOf('order:0')).toEqual(lockId('order:0'));
});
