import { describe, expect, it } from '@jest/globals';
import { formatHelp } from '../../../lib/cli/help.js';
import { readStoreAddress } from '../../../lib/cli/open-store.js';
import { COMMANDS, findHelpTopic, OPTIONS, parseArguments, UsageError } from '../../../lib/cli/usage.js';

const parse = (line: string) => parseArguments(line.split(' ').filter(Boolean));

function refusal(act: () => unknown): string {
  try {
    act();
  } catch (error) {
    expect(error).toBeInstanceOf(UsageError);
    return (error as Error).message;
  }
  throw new Error('no error was thrown');
}

describe('parseArguments', () => {
  it('parses the options of each command', () => {
    expect(parse('ls --prefix job: --json --node redis://a --node redis://b')).toMatchObject({
      command: 'ls',
      prefix: 'job:',
      json: true,
      nodes: ['redis://a', 'redis://b'],
    });
    expect(parse('inspect job:a')).toMatchObject({ command: 'inspect', key: 'job:a' });
    expect(parse('inspect job:a')).not.toHaveProperty('json');
    expect(parse('release job:a -y --fallback')).toMatchObject({ command: 'release', yes: true, fallback: true });
    expect(parse('jobs')).toMatchObject({ command: 'jobs', key: '', action: undefined });
    expect(parse('jobs Jobs.report --forget')).toMatchObject({ key: 'Jobs.report', action: 'forget' });
    expect(parse('run job:a --ttl 30 --wait 10s --min-hold .5 -- tool --ttl 5 -- x')).toMatchObject({
      command: 'run',
      key: 'job:a',
      lockOptions: { ttl: 30, wait: '10s', minHold: 0.5 },
      program: ['tool', '--ttl', '5', '--', 'x'],
    });
  });

  it('accepts a Redis that evicts keys only on request', () => {
    expect(parse('run a -- tool')).not.toHaveProperty('allow-eviction');
    expect(parse('run a --allow-eviction -- tool')).toMatchObject({ 'allow-eviction': true });
  });

  it('passes the arguments after -- to the command', () => {
    expect(parse('run a -- tool --help')).toMatchObject({ program: ['tool', '--help'] });
  });

  it('takes a key that begins with a minus after --', () => {
    expect(parse('inspect -- --help')).toMatchObject({ command: 'inspect', key: '--help' });
    expect(parse('release --yes -- -100')).toMatchObject({ key: '-100', yes: true });
    expect(parse('jobs --pause -- -nightly')).toMatchObject({ key: '-nightly', action: 'pause' });
    expect(parse('ls --prefix=-100')).toMatchObject({ prefix: '-100' });
    expect(parse('run --ttl 5 -- -100 -- tool -- x')).toMatchObject({ key: '-100', program: ['tool', '--', 'x'] });
    expect(parse('run a -- tool -- x')).toMatchObject({ key: 'a', program: ['tool', '--', 'x'] });
  });

  it('reads both ends of a range, and shows a time that it refuses', () => {
    const resolve = (at: string) => parseArguments(['jobs', 'a', '--resolve', '--at', at]);
    expect(resolve('2027-01-01 03:00:00+00/2027-01-02 04:00:00+01')).toMatchObject({
      at: new Date('2027-01-01T03:00Z'),
      until: new Date('2027-01-02T03:00Z'),
    });
    expect(refusal(() => resolve('2027-01-01 03:00 CET'))).toMatch(/not "2027-01-01 03:00 CET".*offset/);
  });

  it('asks for quotes around a time with spaces', () => {
    for (const line of ['jobs a --retry --at 2027-01-01 03:00:00 UTC', 'jobs --resolve --at 2027-01-01 03:00Z a'])
      expect(refusal(() => parse(line))).toContain('in quotes');
  });

  it('returns undefined if the user asks for help', () => {
    for (const line of ['', '--help', '-h', 'run --help', 'help', 'help jobs']) expect(parse(line)).toBeUndefined();
  });

  it.each([
    ['rm a', 'unknown command'],
    ['ls --lease-namespace shop', 'requires --node kubernetes'],
    ['ls a', 'takes no key'],
    ['inspect', 'takes one key'],
    ['release a b', 'takes one key'],
    ['run a', 'after --'],
    ['run -- tool', 'takes one key'],
    ['jobs a b', 'the name of one job'],
    ['jobs --forget', 'the name of one job'],
    ['jobs a --retry --resolve', 'give only one of'],
    ['ls -- tool', 'takes no key'],
    ['release a -- b', 'takes one key'],
    ['release -- -1 --yes', 'takes one key'],
    ['run -- -1 tool', 'takes one key'],
    ['run -- -1 --', 'after --'],
    ['release --yes -100', 'If the key begins with -, write release [options] -- <key>'],
    ['run -100 -- tool', 'write run [options] -- <key> -- <command>'],
    ['ls --prefix -100', 'write --prefix=<text>'],
    ['ls --ttl 5', 'ls has no option --ttl'],
    ['run a --json -- tool', 'run has no option --json'],
    ['ls --prefx a', "Unknown option '--prefx'"],
    ['run a --ttl', '--ttl'],
  ])('refuses invalid arguments: %s', (line, message) => {
    expect(refusal(() => parse(line))).toContain(message);
  });

  it('accepts only options that the usage text describes', () => {
    for (const name of Object.keys(OPTIONS)) expect(formatHelp()).toContain(`--${name}`);
  });
});

describe('readStoreAddress', () => {
  const args = (line: string) => parse(line)!;
  const env = { REDIS_NODES: ' redis://a:1, redis://b:2,redis://c:3 ', DATABASE_URL: 'postgres://db' };

  it('prefers --node to REDIS_NODES, and these to DATABASE_URL', () => {
    expect(readStoreAddress(args('ls --node redis://x'), env)).toMatchObject({
      nodes: ['redis://x'],
      database: undefined,
    });
    expect(readStoreAddress(args('ls'), env)).toMatchObject({
      nodes: ['redis://a:1', 'redis://b:2', 'redis://c:3'],
      database: undefined,
    });
    expect(readStoreAddress(args('ls'), { DATABASE_URL: 'postgres://db' })).toMatchObject({
      nodes: [],
      database: 'postgres://db',
    });
    expect(readStoreAddress(args('ls --fallback'), env)).toMatchObject({
      database: 'postgres://db',
      nodes: { length: 3 },
    });
  });

  it('accepts the Kubernetes cluster of the pod, but nothing else with it', () => {
    expect(readStoreAddress(args('ls --node kubernetes'), env)).toEqual({
      nodes: ['kubernetes'],
      kubernetes: {},
      database: undefined,
      isDefault: false,
      variables: [],
    });
    for (const more of ['--node redis://x', '--fallback']) {
      expect(refusal(() => readStoreAddress(args(`ls --node kubernetes ${more}`), env))).toMatch(
        /allows no other node/,
      );
    }
  });

  it('uses REDIS_URL if neither REDIS_NODES nor the DATABASE_URL of a lock store is given', () => {
    const urls = { REDIS_URL: 'redis://a:1', DATABASE_URL: 'postgres://db' };
    const onlyRedis = { nodes: ['redis://a:1'], database: undefined, variables: ['REDIS_URL'] };
    expect(readStoreAddress(args('ls'), { REDIS_URL: 'redis://a:1' })).toMatchObject(onlyRedis);
    expect(readStoreAddress(args('ls'), urls)).toMatchObject({ nodes: [], database: 'postgres://db' });
    expect(readStoreAddress(args('ls --fallback'), urls)).toMatchObject({
      nodes: ['redis://a:1'],
      database: 'postgres://db',
      variables: ['REDIS_URL', 'DATABASE_URL'],
    });
    expect(readStoreAddress(args('ls'), { ...env, ...urls }).variables).toEqual(['REDIS_NODES']);
  });

  it('returns the default of the module if no address is given', () => {
    const address = { nodes: ['redis://localhost:6379'], database: undefined, isDefault: true, variables: [] };
    expect(readStoreAddress(args('ls'), {})).toEqual(address);
  });

  it.each(['REDIS_NODES', 'REDIS_URL', 'DATABASE_URL'])('refuses an empty %s instead of using localhost', (name) => {
    expect(refusal(() => readStoreAddress(args('ls'), { [name]: '' }))).toContain(`${name} is empty`);
    expect(readStoreAddress(args('ls --node redis://a'), { [name]: '' }).nodes).toEqual(['redis://a']);
  });

  it('requires Redis nodes and DATABASE_URL for --fallback', () => {
    expect(refusal(() => readStoreAddress(args('ls --fallback'), {}))).toContain('both');
    expect(refusal(() => readStoreAddress(args('ls --fallback'), { DATABASE_URL: 'postgres://db' }))).toContain('both');
  });

  it.each(['http://etcd:2379', 'zookeeper://zk:2181'])('refuses --fallback with %s', (node) => {
    expect(refusal(() => readStoreAddress(args(`ls --fallback --node ${node}`), env))).toContain(
      'requires Redis nodes',
    );
  });

  it.each(['ftp://u:hunter22@h', 'redis:u:hunter22@h', 'redis://u:hunter22@h:port', 'hunter22'])(
    'refuses the invalid URL %s without repeating it in the error',
    (node) => {
      const message = refusal(() => readStoreAddress(args(`ls --node ${node}`), {}));
      expect(message).toContain('node 1 is not a URL');
      expect(message).not.toContain('hunter22');
    },
  );

  it.each([
    ['ls --node postgres://u:hunter22@db/app', {}],
    ['ls --node redis://cache --node postgresql://u:hunter22@db/app', {}],
    ['ls', { REDIS_NODES: 'postgres://u:hunter22@db/app' }],
  ])('says where a URL of PostgreSQL belongs for "%s" with %j', (command, variables) => {
    const message = refusal(() => readStoreAddress(args(command), variables));
    expect(message).toContain('is a URL of PostgreSQL; put it into DATABASE_URL');
    expect(message).not.toContain('hunter22');
  });

  it('names the variable of a certificate for etcd that does not exist', () => {
    const variables = { ETCDCTL_CACERT: '/missing/ca.pem' };
    const message = refusal(() => readStoreAddress(args('ls --node https://etcd:2379'), variables));
    expect(message).toMatch(/the file in ETCDCTL_CACERT can't be read: .*ca\.pem/);
  });

  it('reads the addresses of ZooKeeper servers, and their credentials from variables', () => {
    const line = 'ls --node zookeepers://a:1/apps --node zookeepers://b:2/apps';
    expect(readStoreAddress(args(line), { ...env, ZOOKEEPER_USER: 'app', ZOOKEEPER_PASSWORD: 'c' })).toMatchObject({
      zookeeper: { endpoints: ['a:1', 'b:2'], path: '/apps', username: 'app', password: 'c', tls: {} },
      variables: ['ZOOKEEPER_PASSWORD'],
    });
    const plain = { endpoints: ['a:1'], path: '/' };
    expect(readStoreAddress(args('ls --node zookeeper://a:1'), {}).zookeeper).toEqual(plain);
    // The store reports the missing password.
    const { zookeeper } = readStoreAddress(args('ls --node zookeeper://a:1'), { ZOOKEEPER_USER: 'app' });
    expect(zookeeper).toEqual({ ...plain, username: 'app' });
  });

  it.each(['redis://b', 'zookeepers://b', 'zookeeper://b/apps', 'zookeeper://u:hunter22@b'])(
    'refuses %s next to zookeeper://a without repeating it in the error',
    (node) => {
      const message = refusal(() => readStoreAddress(args(`ls --node zookeeper://a --node ${node}`), {}));
      expect(message).toContain('give all ZooKeeper servers as zookeeper://host:port');
      expect(message).not.toContain('hunter22');
    },
  );

  it('returns the environment variables that contain the address or its password', () => {
    expect(readStoreAddress(args('ls'), env).variables).toEqual(['REDIS_NODES']);
    expect(readStoreAddress(args('ls --fallback'), env).variables).toEqual(['REDIS_NODES', 'DATABASE_URL']);
    expect(readStoreAddress(args('ls --node redis://x'), env).variables).toEqual([]);
    expect(readStoreAddress(args('ls'), { DATABASE_URL: 'postgres://db' }).variables).toEqual(['DATABASE_URL']);
    expect(readStoreAddress(args('ls'), {}).variables).toEqual([]);
    const withPassword = { DATABASE_URL: 'postgres://app@db', PGPASSWORD: 'hunter22' };
    expect(readStoreAddress(args('ls'), withPassword).variables).toEqual(['DATABASE_URL', 'PGPASSWORD']);
    expect(readStoreAddress(args('ls'), { ...env, ...withPassword }).variables).toEqual(['REDIS_NODES']);
  });
});

describe('The help of one command', () => {
  it.each(COMMANDS)('explains exactly the options that %s accepts', (command) => {
    const help = formatHelp(findHelpTopic(['help', command]));
    const accepted = Object.entries(OPTIONS).filter(([, { commands }]) => commands.some((each) => each === command));
    expect(new Set(help.match(/(?<=^ {2}--)[\w-]+/gm))).toEqual(new Set(accepted.map(([name]) => name)));
    expect(new Set(help.match(/(?<=nestjs-fenced-lock )\S+/g))).toEqual(new Set([command]));
    expect(findHelpTopic(['--namespace', 'ls', command, '--help'])).toBe(command);
  });
});
