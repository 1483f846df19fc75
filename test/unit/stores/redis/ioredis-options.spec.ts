import { describe, expect, it } from '@jest/globals';
import type { PeerCertificate } from 'node:tls';
import { Redis } from 'ioredis';
import { clusterIdentityCheck } from '../../../../lib/cli/redis-nodes.js';
import { toIoredisOptions } from '../../../../lib/stores/redis/ioredis-options.js';
import { parseNode } from '../../../../lib/stores/redis/node-address.js';
import { classify, withConnectionHint } from '../../../../lib/stores/redis/node/node-errors.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { PHRASES } from '../../../support/phrases.js';

const host = 'redis.test';
const url = `redis://${host}`;

function warningsFor(node: RedisNodeEntry): string[] {
  const warnings: string[] = [];
  parseNode(node, (problem) => warnings.push(problem));
  return warnings;
}

describe('A setting of a Redis connection', () => {
  it('is converted from text, and the URL wins', () => {
    const given = {
      url: `${url}/2?connectTimeout=5000&readOnly=false`,
      connectTimeout: 1,
      family: '6',
      keyPrefix: '7',
    };
    expect(toIoredisOptions(given)).toEqual({
      url: `${url}/2`,
      connectTimeout: 5000,
      readOnly: false,
      family: 6,
      keyPrefix: '7',
    });
  });

  it.each(['commandTimeout', 'socketTimeout', 'sentinelCommandTimeout'])('does not give ioredis a %s of 0', (name) => {
    for (const node of [{ url, [name]: '0' }, { url, [name]: 0 }, { url: `${url}?${name}=0` }])
      expect(toIoredisOptions(node)).toEqual({ url });
  });

  it.each([{ db: 2 }, { host: 'other.test' }, { port: 6380 }, { keyPrefix: 'b' }])(
    'warns that %j would move the locks if it replaced a part of the URL',
    (beside) => {
      expect(warningsFor({ url: `${url}:6379/1?keyPrefix=a`, ...beside })).toEqual([
        expect.stringContaining('stop all instances first, because this moves their locks'),
      ]);
    },
  );

  it.each<[RedisNodeEntry, string]>([
    [{ url: `redis://:secret@${host}`, password: 'other-secret' }, '`password` beside a URL'],
    [{ url: `redis://app@${host}`, password: 'secret' }, '`password` beside a URL'],
    [{ url: `redis://:secret@${host}`, username: 'app' }, '`username` beside a URL'],
    [{ url: `${url}:6380`, port: 6379 }, '`port` beside a URL'],
    [{ url: `${url}/1`, db: 2 }, '`db` beside a URL'],
    [{ url: `rediss://${host}`, tls: false }, '`tls: false`'],
    [{ host, tls: 'false' }, 'any text turns TLS on'],
    [{ host, tls: { ca: '/etc/ca.pem' } }, '`tls.ca`'],
    [{ host, tls: {}, ssl: true }, '`ssl`'],
    [{ host, database: 2 }, '`database`'],
    [{ host, socket: { port: 7000 } }, '`socket` is ignored'],
    [{ socket: { host, tls: false, ca: 'secret' } }, '`socket.ca`'],
    [{ host, connectTimeout: '5s' }, '`connectTimeout`'],
    [{ host, connectTimeout: -1 }, '`connectTimeout`'],
    [{ host, reconnectOnError: 'true' }, '`reconnectOnError`'],
    [{ connection: { host, maxRetriesPerRequest: null } }, '`maxRetriesPerRequest`'],
    [`rediss://${host}?ssl_cert_reqs=required`, '`ssl_cert_reqs`'],
    [`${url}?enableOfflineQueue=true`, '`enableOfflineQueue`'],
  ])('is named if it has no effect: %j', (node, text) => {
    const warnings = warningsFor(node);
    expect(warnings).toEqual([expect.stringContaining(text)]);
    expect(warnings[0]).not.toContain('secret');
  });

  it.each<RedisNodeEntry>([
    { url: `redis://app:a%40b@${host}:6380/1`, username: 'app', password: 'a@b', port: '6380', db: 1 },
    { url: `redis://:secret@${host}`, username: 'default', password: undefined },
    { url, password: 'secret', database: 2 },
    { host, tls: 'true', connectTimeout: '' },
    `rediss://${host}?ssl=true&family=0`,
  ])('causes no warning if it takes effect: %j', (node) => {
    expect(warningsFor(node)).toEqual([]);
  });

  it('is known if ioredis has a default for it', () => {
    const { options } = new Redis({ lazyConnect: true });
    // The misspelled option shows that the filter finds such warnings.
    const warnings = warningsFor({ ...options, conectTimeout: 5000 });
    expect(warnings.filter((warning) => warning.includes(PHRASES.unknownOption))).toEqual([
      expect.stringContaining('`conectTimeout`'),
    ]);
  });

  it('is refused if the client would throw an uncaught error', () => {
    const client = new Redis({ lazyConnect: true, connectTimeout: '5000' as unknown as number });
    expect(() => warningsFor(client)).toThrow('Invalid connectTimeout "5000"');
    expect(() => warningsFor({ sentinels: 'a:26379,b:26379', name: 'locks' })).toThrow('Invalid sentinels');
  });

  it('is suggested for the certificate of a Sentinel, whose error the client drops', () => {
    const closed = classify(
      'All sentinels are unreachable. Retrying from scratch after 10ms. Last error: Connection is closed.',
    );
    expect(withConnectionHint(closed, { sentinelTLS: {} }).reason).toMatch(/closed: .*certificate.*`sentinelTLS.ca`/);
    expect(withConnectionHint(closed, {}).reason).not.toContain('certificate');
  });

  it('is suggested if a client looks up only IPv4 addresses', () => {
    expect(withConnectionHint(classify(`getaddrinfo ENOTFOUND ${host}`), { family: 4 }).reason).toContain('`family`');
    expect(withConnectionHint(classify(`getaddrinfo ENOTFOUND ${host}`), { family: 0 }).reason).not.toContain(
      '`family`',
    );
    expect(classify(new AggregateError([new Error('connect ECONNREFUSED ::1:6379')])).reason).toContain('ECONNREFUSED');
  });
});

describe('The command line, for a server of a Cluster,', () => {
  const check = clusterIdentityCheck([host, '10.0.0.1']);
  const certificate = (subjectaltname: string): PeerCertificate => ({ subject: {}, subjectaltname }) as PeerCertificate;

  it.each([
    ['10.0.0.2', `DNS:${host}`],
    ['10.0.0.2', 'IP Address:10.0.0.2'],
    ['shard.test', 'DNS:shard.test'],
  ])('accepts %s with a certificate for %s', (address, names) => {
    expect(check(address, certificate(names))).toBeUndefined();
  });

  it.each([
    ['10.0.0.2', 'DNS:other.test'],
    ['10.0.0.2', 'IP Address:10.0.0.1'],
    ['10.0.0.1', `DNS:${host}`],
    ['shard.test', `DNS:${host}`],
  ])('refuses %s with a certificate for %s', (address, names) => {
    expect(check(address, certificate(names))).toMatchObject({ code: 'ERR_TLS_CERT_ALTNAME_INVALID' });
  });
});
