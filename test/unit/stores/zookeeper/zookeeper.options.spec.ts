import { describe, expect, it } from '@jest/globals';
import { LockOptionsError } from '../../../../lib/common/errors.js';
import { zookeeper, type ZooKeeperOptions } from '../../../../lib/stores/zookeeper/index.js';
import { nameOf, toZooKeeperSettings } from '../../../../lib/stores/zookeeper/zookeeper.options.js';

const endpoints = 'zk-1:2181';

describe('The options of zookeeper(…)', () => {
  it('can be an address, several, or an object', () => {
    const names = (options: string | string[] | ZooKeeperOptions): string[] =>
      toZooKeeperSettings(options).endpoints.map(nameOf);
    expect(names('a')).toEqual(['a:2181']);
    expect(names('a:1, b:2')).toEqual(['a:1', 'b:2']);
    expect(names(['10.0.0.1:1', '[::1]:2'])).toEqual(['10.0.0.1:1', '::1:2']);
    expect(names({ endpoints: ['a:1', 'b:2'] })).toEqual(['a:1', 'b:2']);
  });

  it.each<[string, unknown, string]>([
    ['nothing', undefined, "Invalid zookeeper undefined: give addresses such as 'zk-1:2181'"],
    ['no address', [], 'give the address of each server'],
    ['a URL', 'http://zk-1:2181', 'Invalid endpoint "http://zk-1:2181": give a host and a port'],
    ['an address with a path', 'zk-1:2181/app', 'A path belongs into `path`'],
    ['a port that does not exist', 'zk-1:99999', 'give a host and a port'],
    ['an unknown option', { endpoints, user: 'a' }, 'Invalid zookeeper option "user": known are endpoints, username'],
    ['a user without a password', { endpoints, username: 'a' }, 'give `username` and `password` together'],
    ['a password without a user', { endpoints, password: 'a' }, 'give `username` and `password` together'],
    ['a user with a colon', { endpoints, username: 'a:b', password: 'c' }, 'without a colon'],
    ['a certificate without its key', { endpoints, tls: { cert: 'a' } }, 'give `cert` and `key` together'],
    ['an unknown TLS option', { endpoints, tls: { host: 'a' } }, 'Invalid tls option "host": known are ca, cert, key'],
    ['TLS without an object', { endpoints, tls: true }, 'or {} to trust the usual authorities'],
    ['a session timeout without a unit', { endpoints, sessionTimeout: '100' }, 'Invalid sessionTimeout "100"'],
    ['a relative path', { endpoints, path: 'apps' }, 'Invalid path "apps": give a path such as'],
    ['a path with a slash at the end', { endpoints, path: '/apps/' }, 'without a slash at the end'],
    ['a path with dots', { endpoints, path: '/apps/../b' }, 'Invalid path'],
  ])('refuse %s', (_, options, message) => {
    const create = (): unknown => zookeeper(options as ZooKeeperOptions);
    expect(create).toThrow(LockOptionsError);
    expect(create).toThrow(message);
  });

  it('refuse a password in an address, without repeating it', () => {
    const create = (): unknown => zookeeper('app:secret@zk-1:2181');
    expect(create).toThrow('the user as `username` and `password`');
    expect(create).not.toThrow('secret');
  });
});
