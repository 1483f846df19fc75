import { describe, expect, it, jest } from '@jest/globals';
import { LockOptionsError } from '../../../../lib/common/errors.js';
import { etcd, type EtcdOptions } from '../../../../lib/stores/etcd/index.js';
import { toEtcdSettings } from '../../../../lib/stores/etcd/etcd.options.js';
import { connectEtcd } from '../../../support/locks/connect-stores.js';
import { freePort } from '../../../support/servers/free-port.js';

const endpoints = 'https://etcd-1:2379';

it.each([
  ["Cannot find package '@grpc/grpc-js' imported from /app/main.js", 'is missing: run `npm install'],
  ["Cannot find module 'long' from '/app/node_modules/@grpc/grpc-js/index.js'", "loaded: Cannot find module 'long'"],
])('connectEtcd explains the import error: %s', async (message, expected) => {
  jest.resetModules();
  jest.unstable_mockModule('@grpc/grpc-js', () => Promise.reject(new Error(message)));
  await expect(connectEtcd(`http://127.0.0.1:${await freePort()}`)).rejects.toThrow(expected);
});

describe('The options of etcd(…)', () => {
  it('can be a URL, several, or an object', () => {
    const hosts = (options: string | string[] | EtcdOptions): string[] =>
      toEtcdSettings(options).endpoints.map(({ host }) => host);
    expect(hosts('http://a:1')).toEqual(['a:1']);
    expect(hosts(['http://a:1', 'http://b:2'])).toEqual(['a:1', 'b:2']);
    expect(hosts({ endpoints: ['http://a:1', 'http://b:2'] })).toEqual(['a:1', 'b:2']);
  });

  it.each<[string, unknown, string]>([
    ['nothing', undefined, 'Invalid etcd undefined: give a URL'],
    ['no URL', [], 'give the URLs, such as'],
    ['a host without a scheme', 'etcd-1:2379', 'Invalid endpoint "etcd-1:2379": give a URL with http or https'],
    [
      'the URL of another server',
      'redis://redis:6379',
      'Invalid endpoint "redis://redis:6379": give a URL with http or https',
    ],
    ['an unknown option', { endpoints, user: 'a' }, 'Invalid etcd option "user": known are endpoints, username'],
    [
      'a user without a password',
      { endpoints, username: 'a' },
      'Invalid password undefined: give `username` and `password` together',
    ],
    [
      'a password without a user',
      { endpoints, password: 'a' },
      'Invalid username undefined: give `username` and `password` together',
    ],
    ['a user that is no text', { endpoints, username: 1, password: 'a' }, 'Invalid username 1'],
    ['a password that is no text', { endpoints, username: 'a', password: 1234 }, 'Invalid password "number"'],
    [
      'a certificate without its key',
      { endpoints, tls: { cert: 'a' } },
      'Invalid key undefined: give `cert` and `key` together',
    ],
    ['an unknown TLS option', { endpoints, tls: { host: 'a' } }, 'Invalid tls option "host": known are ca, cert, key'],
    ['TLS without an object', { endpoints, tls: true }, 'or {} to trust the usual authorities'],
    ['certificates for a URL with http', { endpoints: 'http://a:1', tls: {} }, 'it must begin with https'],
    ['a timeout without a unit', { endpoints, timeout: '100' }, 'Invalid timeout "100"'],
  ])('refuse %s', (_, options, message) => {
    const create = (): unknown => etcd(options as EtcdOptions);
    expect(create).toThrow(LockOptionsError);
    expect(create).toThrow(message);
  });

  it('refuse a password in a URL, without repeating it', () => {
    const create = (): unknown => etcd('http://app:secret@etcd-1:2379');
    expect(create).toThrow('give the user as `username` and `password`');
    expect(create).not.toThrow('secret');
  });
});
