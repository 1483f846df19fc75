import { describe, expect, it } from '@jest/globals';
import { Login } from '../../../../lib/stores/etcd/login.js';

const TIMEOUT = Object.assign(new Error('no answer'), { isTimeout: true, isTemporary: true });

function setUp() {
  const server = { now: 0, logins: 0, answersLogins: true };
  const call = async () => {
    const token = `token ${++server.logins}`;
    if (!server.answersLogins) throw TIMEOUT;
    return { text: () => token };
  };
  const runtime = { clock: { monotonic: () => server.now }, random: { fraction: () => 1 } };
  const grpc = { newMetadata: () => new Map() };
  const login = new Login({ call } as never, { username: 'app', password: 'secret' }, grpc as never, runtime as never);
  const usedToken = () => login.send(async (metadata) => (metadata as unknown as Map<string, string>).get('token'));
  async function staySilent(seconds: number) {
    for (let second = 0; second < seconds; second++, server.now += 1000)
      await expect(login.send(() => Promise.reject(TIMEOUT))).rejects.toBe(TIMEOUT);
  }
  return { server, usedToken, staySilent };
}

describe('The login on a silent etcd', () => {
  it('is not repeated for short stalls', async () => {
    const { usedToken, staySilent } = setUp();
    for (let stalls = 0; stalls < 5; stalls++) {
      await staySilent(3);
      expect(await usedToken()).toBe('token 1');
    }
  });

  it('is repeated once if the silence lasts, as after a restore from a backup', async () => {
    const { usedToken, staySilent } = setUp();
    await staySilent(10);
    expect(await usedToken()).toBe('token 2');
  });

  it('keeps its token, and pauses longer, while further logins fail', async () => {
    const { server, usedToken, staySilent } = setUp();
    await usedToken();
    server.answersLogins = false;
    await staySilent(60);
    expect([await usedToken(), server.logins]).toEqual(['token 1', 4]);
  });
});
