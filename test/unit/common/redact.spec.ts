import { describe, expect, it } from '@jest/globals';
import { LockBusyError } from '../../../lib/common/errors.js';
import { describeParameter, messageOf, stackOf, summaryOf } from '../../../lib/common/redact.js';
import { describeStalledHolder, type StalledHolder } from '../../../lib/locks/acquiring/stalled-holders.js';

describe.each(['9b', '202e', '2028'])('A key with the character U+%s', (code) => {
  const key = `order:${String.fromCodePoint(Number.parseInt(code, 16))}`;

  it('is escaped in the message of an error, but not in its field', () => {
    const error = new LockBusyError(key, undefined, 0);
    expect(error.fullMessage).toContain(`"order:\\u{${code}}"`);
    expect(error.key).toBe(key);
  });

  it('is left out of a suggested command, which would get another key', () => {
    const stalled = { key, holder: { pod: 'a', pid: 1 }, ttlMs: 3000, silentMs: 2000, remainingMs: 1000 };
    expect(describeStalledHolder(stalled as StalledHolder, 0, '')).toContain('release <key>');
  });
});

it('A suggested command has a key that begins with a minus after its flags and --', () => {
  const stalled = { key: '-100', holder: { pod: 'a', pid: 1 }, ttlMs: 3000, silentMs: 2000, remainingMs: 1000 };
  expect(describeStalledHolder(stalled as StalledHolder, 0, ' --fallback')).toContain('release --fallback -- "-100"`');
});

it.each(['password', 'Password', 'PASSWD', 'Pwd'])('No part of the parameter %s is shown', (name) => {
  expect(messageOf(new Error(`no answer from redis://cache;${name}=secret`))).toBe('no answer from …');
  expect(describeParameter('cret', `redis://cache?${name}=se&cret`)).not.toContain('cret');
});

it.each<[string, unknown, string]>([
  ['a wrapped error', { err: new Error('closed'), url: { password: 'secret' } }, 'Error: closed'],
  ['a message', { code: 14, message: 'no amqp://shop:secret@broker', token: 'secret' }, '14: no amqp://broker'],
  ['a parameter', { message: 'refused password=secret' }, 'refused password=…'],
  ['JSON', { err: new Error('{"password":"secret"}') }, 'Error: {"password":…'],
  ['a label', { err: new Error('password: secret is wrong') }, 'Error: password: … is wrong'],
  ['a token', { message: 'access_token=secret has expired' }, 'access_token=… has expired'],
  ['a token in JSON', { message: '{"fencingToken":7,"token":"secret"}' }, '{"fencingToken":7,"token":"…'],
  ['a header', { code: 401, message: 'Authorization: Bearer a-secret-that-is-long' }, '401: Authorization: Bearer …'],
  ['unknown fields', { user: 'shop', password: 'secret' }, 'an object with the fields { user, password }'],
  ['no prototype', Object.assign(Object.create(null), { message: 'closed' }), 'closed'],
  ['its own text', { toString: () => 'closed' }, 'closed'],
])('A thrown object with %s is described without its secrets', (_, thrown, text) => {
  expect(messageOf(thrown)).toBe(text);
  expect(stackOf(thrown).split('\n')[0]).toBe(text);
});

it('A stack keeps its frames, but not the credentials in its message', () => {
  const frame = [
    '    at connect (file:///app/node_modules/@nestjs/microservices/client.js:1:2)',
    '    at load (https://code.test/shop/monthly-report.service.ts:3:4)',
    '    at https://code.test/shop/monthly-report.service.ts:5:6',
  ].join('\n');
  const error = Object.assign(new Error(), { stack: `Error: no amqp://shop:secret@broker\n${frame}` });
  expect(stackOf(error)).toBe(`Error: no amqp://broker\n${frame}`);
});

const UUID = '3f2b8c1e-7a44-4d0b-9c55-0e6f1a2b3c4d';

it.each([
  // A web address with `@` or `=` before the next space keeps only its host.
  ['{"code":"quota","help":"https://shop.test/?key=secret"}', '{"code":"quota","help":"https://shop.test'],
  ['GET https://shop.test/rest/1/secret/deals?start=50 answered 403', 'GET https://shop.test answered 403'],
  ['wss://shop.test/v2/secret?depth=5 was closed', 'wss://shop.test was closed'],
  ['HTTPS://shop.test/apikey=secret/rates failed', 'https://shop.test failed'],
  ['https://shop.test/cart;session=secret/secret', 'https://shop.test'],
  ['https://shop.test/back#key=secret', 'https://shop.test'],
  ['https://shop.test,key=secret', 'https://shop.test,key=…'],
  ['https://shop.test/find?filter={"a":"b","key":"secret"}', 'https://shop.test'],
  // Other schemes keep their path.
  ['s3://exports/day=3/part-1 is corrupt', 's3://exports/day=3/part-1 is corrupt'],
  [`amqp://shop:secret@broker/${UUID}/y?key=secret`, 'amqp://broker/…/y?…'],
  ['redis://cache:6379/0,auth=secret', 'redis://cache:6379/0,auth=…'],
  ['db2://db:50000/shop:pin=secret;', 'db2://db:50000/shop:pin=…'],
  ['nats://broker:4222?secret==', 'nats://broker:4222?…'],
  ['sqlserver://db;key=secret', 'sqlserver://db;…'],
  ['amqp://shop:secret@broker/orders|key=secret', 'amqp://broker/orders|key=…'],
  ['{"text":"redis://cache/0\\nKEY=secret"}', '{"text":"redis://cache/0\\nKEY=…'],
  // Punctuation after a port is no part of it.
  ['No redis://:secret@cache:6379, giving up', 'No redis://cache:6379 giving up'],
  ['redis://:secret@cache:6379: ECONNREFUSED', 'redis://cache:6379 ECONNREFUSED'],
  ["{ url: 'amqp://shop:secret@broker:5672', code: 403 }", "{ url: 'amqp://broker:5672 code: 403 }"],
  ['No answer (https://shop:secret@shop.test:8443).', 'No answer (https://shop.test:8443'],
  ['No redis://:secret@[::1] today', 'No redis://[::1] today'],
  // All lose the JSON after them, whatever its fields are called.
  ['{"url":"https://a.test/x?a=1","params":{"appid":"secret"}} failed', '{"url":"https://a.test failed'],
  ['{"url":"https://a.test/login","data":"user=sync&pin=secret"}', '{"url":"https://a.test'],
  ['{"url":"amqps://shop:secret@broker/orders","pin":"secret"}', '{"url":"amqps://broker/orders'],
  ['{"url":"https://a.test/x?a=1","password":"top secret"}', '{"url":"https://a.test password":…'],
  ['{"url":"https://a.test/x?a=1","h":"Bearer a-secret-that-is-long"}', '{"url":"https://a.test Bearer …'],
  // A label still hides what follows it.
  ["{url:'https://app@a.test/v1',password: 'secret'}", "{url:'https://a.test password: …"],
  ['url="https://a.test/v1?x=1",password = secret', 'url="https://a.test password =…'],
  ['amqp://app@broker/v1,secret: abc failed', 'amqp://broker/v1,secret: … failed'],
  ['redis://cache?password=secret is down', '… is down'],
  ['GET https://a.test/?grant_type=password: 401 Unauthorized', 'GET https://a.test 401 Unauthorized'],
  [`{"url":"https://a.test/x","db":"${'a'.repeat(300)};Password=top secret"}`, '{"url":"https://a.test password=…'],
  ['{"url":"https://a.test/?a=1","body":"text=password: abc"}', '{"url":"https://a.test password: …'],
  [
    '{"url":"https://a.test/?a=1","b":"secret: abc","c":"secret: def"} failed',
    '{"url":"https://a.test secret: … … failed',
  ],
  ['{"token":"Bearer abc","secret": "def"}', '{"token":"… abc","secret": "…'],
  ['{"token":"Bearer a-secret-that-is-long"} failed', '{"token":"… … failed'],
  ['access_token=abc&token_type=Bearer rejected: expired', 'access_token=… rejected: expired'],
  // A later `@` can end a password, unless it is in another string of JSON.
  ['["https://a.test/x?key=secret","amqp://shop:secret@b/y"]', '["https://a.test'],
  ['{"url":"https://a.test/users","email":"ann@shop.test"}', '{"url":"https://a.test'],
  ['No amqp://shop:12"a"secret@broker today', 'No … today'],
  ['No amqp://shop:12/secret@broker today', 'No … today'],
  ['No amqp://shop:12",secret@broker today', 'No … today'],
  // Any other web address loses only its long segments.
  ['403: https://shop.test/hooks/0123456789abcdefghij/send', '403: https://shop.test/hooks/…/send'],
  ['https://shop.test/bot12:0123456789abcdefghij/send', 'https://shop.test/…/send'],
  ['["redis://a","wss://shop.test/0123456789abcdefghij",403]', '["redis://a","wss://shop.test/…",403]'],
  [`https://shop.test/${UUID}0123456789abcdefghij`, 'https://shop.test/…'],
  [`(https://a-shop-with-a-long-name.test/${UUID}.pdf).`, `(https://a-shop-with-a-long-name.test/${UUID}.pdf).`],
  [
    '<Url>https://a.test/x</Url><Code>PermanentRedirect</Code>',
    '<Url>https://a.test/x</Url><Code>PermanentRedirect</Code>',
  ],
  ['"https://a.test/orders\\nECONNREFUSED_TODAY"', '"https://a.test/orders\\nECONNREFUSED_TODAY"'],
  ['{"url":"https://a.test/x","reason":"quota"}', '{"url":"https://a.test/x","reason":"quota"}'],
  ['s3://exports/orders-of-the-last-month is corrupt', 's3://exports/orders-of-the-last-month is corrupt'],
  ['No route to shop:secret@db:5432', 'No route to shop:…@db:5432'],
  ['Cannot load file:///app/node_modules/@shop/tax.js', 'Cannot load file:///app/node_modules/@shop/tax.js'],
  ['In webpack://app/node_modules/@shop/tax.js', 'In webpack://app/node_modules/@shop/tax.js'],
  ['Missing Bearer token', 'Missing Bearer token'],
  ["Refused { clientSecret: 'abc' }", 'Refused { clientSecret: … }'],
  ["Command failed: psql host=db password='top secret'", 'Command failed: psql host=db password=…'],
])('A stack keeps the reason in %s', (message, shown) => {
  expect(stackOf(new Error(message)).split('\n')[0]).toBe(`Error: ${shown}`);
});

it('A stack has only the host of a URL that a long text follows without a space', () => {
  expect(stackOf(`no https://a.test/x?a=1","rows":[${'1,'.repeat(5000)}]`)).toBe('no https://a.test');
});

it('A stack hides a segment of 20 MB', () => {
  expect(stackOf(`no https://a.test/${'a'.repeat(20_000_000)}`)).toBe('no https://a.test/…');
});

describe.each([stackOf, summaryOf])('An error of the application in %p', (show) => {
  it.each(['psql password=tulip4711', '{"token": "tulip4711"}', 'no redis://app:tulip4711@cache'])(
    'loses the secret in %s',
    (message) => {
      expect(show(new Error(message))).not.toContain('tulip');
      expect(show(message)).not.toContain('tulip');
    },
  );

  it('keeps only both ends of a long text, and no part of a secret at the cut', () => {
    const text = show(`first ${'x '.repeat(987)}redis://app:tulip4711@cache ${'y '.repeat(50_000)}last`);
    expect(text).toMatch(/^first .{3900,4000} last$/);
    expect(text).not.toContain('tul');
  });
});

it.each(['password:tulip', 'secret:   tulip', 'apikey=tulip', 'api-key=tulip', '{"token":   "tulip"}'])(
  'A summary loses the secret in %s',
  (text) => expect(summaryOf(new Error(`Refused ${text}`))).not.toContain('tulip'),
);

it('The summary of a lock error keeps a key that looks like a label', () => {
  expect(summaryOf(new LockBusyError('password:42', undefined, 0))).toContain('"password:42"');
});

it('Only a stack keeps the path of a URL with a query', () => {
  const thrown = { message: 'no s3://exports/orders?key=secret' };
  expect([stackOf(thrown), messageOf(thrown)]).toEqual(['no s3://exports/orders?…', 'no s3://exports']);
});

it('A thrown object with its own text keeps its cause to itself', () => {
  expect(stackOf({ toString: () => 'sync failed', cause: new Error('secret') })).toBe('sync failed');
});
