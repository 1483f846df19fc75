import { parseArgs } from 'node:util';
import type { Duration } from '../common/duration.js';
import { optionsFor, type LockOptions } from '../locks/lock.options.js';

/** Exit codes as in sysexits.h and of shells. `run` exits with the code of its command if the lock was held until the end. */
export const EXIT = {
  ok: 0,
  /** `inspect` or `release` found no lock, or `jobs` not this job. */
  notFound: 1,
  /** `status`: locks can be taken, but not all servers are up, or the fallback is in use. */
  degraded: 1,
  /** `jobs --check`: a job needs a person. */
  needsAction: 1,
  /** EX_USAGE */
  usage: 64,
  /** EX_UNAVAILABLE */
  unavailable: 69,
  /** EX_SOFTWARE. Also used for unexpected errors. */
  lost: 70,
  /** EX_TEMPFAIL */
  busy: 75,
  commandNotExecutable: 126,
  commandNotFound: 127,
  /** Plus the number of the signal that ended the command, or the wait for the lock. */
  signal: 128,
} as const;

/** Invalid arguments. The message says what to change. */
export class UsageError extends Error {}

export const USAGE = `List, inspect and release locks, show scheduled jobs and servers, or run a command while holding a lock.

  nestjs-fenced-lock ls [--prefix <text>] [--json]
  nestjs-fenced-lock inspect <key> [--json]
  nestjs-fenced-lock status [--json]
  nestjs-fenced-lock release <key> [--yes] [--json]
  nestjs-fenced-lock jobs [<name>] [--json]
  nestjs-fenced-lock jobs <name> [--json] (--check | --forget | --pause | --resume)
  nestjs-fenced-lock jobs <name> [--json] --retry [--at <time> [--if-incomplete]]
  nestjs-fenced-lock jobs <name> [--json] --retry --at <first>/<last> --if-incomplete
  nestjs-fenced-lock jobs <name> [--json] --resolve [--at <time>]
  nestjs-fenced-lock run <key> [options] -- <command> [arguments]
  nestjs-fenced-lock --version

Lock store, as in forRoot():
  --node <url>           URL of a Redis node, or of an etcd server (http or https) or
                         ZooKeeper server (zookeeper://host:port). Repeat it for each.
  --node kubernetes      in a pod: the Kubernetes cluster in which it runs.
  --lease-namespace <name>
                         the Kubernetes namespace of the locks. Default that of the pod.
  REDIS_NODES            without --node: the URLs, separated by commas.
  DATABASE_URL           without these: URL of a PostgreSQL database.
  REDIS_URL              or URL of a Redis. Default redis://localhost:6379.
  --store <name>         redis or postgres, if both of these variables are set.
                         Default: the one that has been used for locks.
  --cluster              the Redis URLs are servers of one Cluster.
  --sentinel <name>      the Redis URLs are Sentinels of the primary with this name.
  --fallback             use the Redis nodes, and DATABASE_URL as their fallback.
  --namespace <name>     the namespace of the application, if it has one.
  --node-timeout <time>  timeout for each node. Default 1s.

Options of ls:
  --prefix <text>        list only keys that start with this text.
Options of all commands except run:
  --json                 print only JSON, with one lock, job or result per line.
Options of jobs:
  --check                exit with ${EXIT.needsAction} if this job needs a person, or is not found. Without a name,
                         it checks all jobs, and passes if it finds none, as in a wrong namespace.
  --retry                ask an instance to repeat the failed, lost or missed run of this job.
  --at <time>            with --retry: run this scheduled time instead, also if it is done or was
                         in a pause. Give it with its zone, such as 2027-01-01T03:00Z.
                         With --resolve: resolve only this time, or those in <first>/<last>.
  --if-incomplete        with --retry --at: never start a time that is completed or resolved.
                         With <first>/<last>, the runs that are not done start one after the other.
  --resolve              mark that run as resolved, so that it is neither reported nor repeated.
                         If the report names a range of runs, this resolves all of them.
  --forget               remove this job from the list until it runs again.
  --pause                keep all instances from starting this job.
  --resume               end that pause. The times in it are not caught up.
Options of release:
  --yes                  release without confirmation.
Options of ls, status and run:
  --quarantine <time>    as in forRoot(). Default the ttl, 0 with one node.
Options of status and run:
  --replicas <number>    as in forRoot(). Default 0.
Options of run:
  --ttl <time>           how long the key stays locked if this process dies. Default 30.
  --wait <time>          how long to wait if the key is busy. Default 0.
  --min-hold <time>      keep the key locked for at least this time. Default 0.
  --max-hold <time>      stop the command after this time. Default none.
  --grace <time>         time between SIGTERM and SIGKILL if the lock is lost. Default 5s.
  --pass-credentials     pass the address of the lock store to the command. Default off.

A time is a number of seconds, or has a unit: 30, 500ms, 2h.
The command gets the fencing token in FENCING_TOKEN and the key in LOCK_KEY. It doesn't get
the variables from which this tool reads the address or the password of the lock store.

Exit codes:
  run exits with the code of the command, or with 128 + n if signal n ended it. Other codes:
  ${EXIT.notFound}    inspect, release: the key is not locked; jobs: there is no such job or run
       jobs --check: a job needs a person
       status: locks can be taken, but not all servers are up
  ${EXIT.usage}   invalid arguments
  ${EXIT.unavailable}   the lock store is unavailable
  ${EXIT.lost}   the lock was lost, and the command was stopped
  ${EXIT.busy}   another process holds the lock
  ${EXIT.commandNotExecutable}  the command can't be executed
  ${EXIT.commandNotFound}  the command was not found
`;

/** The `--node` for locks in the Kubernetes cluster in which this process runs. */
export const KUBERNETES = 'kubernetes';

export type CommandName = 'ls' | 'status' | 'inspect' | 'release' | 'jobs' | 'run';

export interface CliArguments {
  readonly command: CommandName;
  /** The name of the job for `jobs`, if there is one. Empty for `ls` and `status`. */
  readonly key: string;
  readonly nodes: readonly string[];
  readonly store: 'redis' | 'postgres' | undefined;
  readonly cluster: boolean;
  readonly sentinel: string | undefined;
  readonly fallback: boolean;
  readonly namespace: string | undefined;
  readonly leaseNamespace: string | undefined;
  readonly json: boolean;
  readonly yes: boolean;
  readonly check: boolean;
  readonly forget: boolean;
  readonly retry: boolean;
  readonly ifIncomplete: boolean;
  /** For `--retry`: the scheduled time. */
  readonly at: Date | undefined;
  /** The last time, if `--at` has a range. */
  readonly until: Date | undefined;
  readonly resolve: boolean;
  readonly pause: boolean;
  readonly resume: boolean;
  readonly prefix: string | undefined;
  readonly nodeTimeout: Duration | undefined;
  /** For `run`. */
  readonly lockOptions: LockOptions;
  readonly grace: Duration | undefined;
  readonly quarantine: Duration | undefined;
  readonly replicas: number | undefined;
  readonly passCredentials: boolean;
  /** For `run`: the command and its arguments after `--`. */
  readonly program: readonly string[];
}

const STRING = { type: 'string' } as const;
const FLAG = { type: 'boolean' } as const;

const COMMANDS: readonly string[] = ['ls', 'status', 'inspect', 'release', 'jobs', 'run'] satisfies CommandName[];

/** The names of lock options, by their flags. */
const LOCK_FLAGS = new Map(
  optionsFor('command line').map((name) => [name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`), name]),
);

/** All options, with the commands that accept them. */
export const OPTIONS = {
  node: { ...STRING, multiple: true, commands: COMMANDS },
  store: { ...STRING, commands: COMMANDS },
  cluster: { ...FLAG, commands: COMMANDS },
  sentinel: { ...STRING, commands: COMMANDS },
  fallback: { ...FLAG, commands: COMMANDS },
  namespace: { ...STRING, commands: COMMANDS },
  'lease-namespace': { ...STRING, commands: COMMANDS },
  'node-timeout': { ...STRING, commands: COMMANDS },
  json: { ...FLAG, commands: ['ls', 'status', 'inspect', 'release', 'jobs'] },
  check: { ...FLAG, commands: ['jobs'] },
  retry: { ...FLAG, commands: ['jobs'] },
  'if-incomplete': { ...FLAG, commands: ['jobs'] },
  at: { ...STRING, multiple: true, commands: ['jobs'] },
  resolve: { ...FLAG, commands: ['jobs'] },
  forget: { ...FLAG, commands: ['jobs'] },
  pause: { ...FLAG, commands: ['jobs'] },
  resume: { ...FLAG, commands: ['jobs'] },
  prefix: { ...STRING, commands: ['ls'] },
  yes: { ...FLAG, short: 'y', commands: ['release'] },
  ...Object.fromEntries([...LOCK_FLAGS.keys()].map((flag) => [flag, { ...STRING, commands: ['run'] }])),
  grace: { ...STRING, commands: ['run'] },
  quarantine: { ...STRING, commands: ['ls', 'status', 'run'] },
  replicas: { ...STRING, commands: ['status', 'run'] },
  'pass-credentials': { ...FLAG, commands: ['run'] },
} as const;

const TIME_WITH_ZONE = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d{3})?)?)(Z| UTC|[+-]\d\d:\d\d)$/;
const SECONDS = /^(?:\d+(?:\.\d+)?|\.\d+)$/;

/** An argument after `--` belongs to the command of `run`. */
export function hasOwnFlag(args: readonly string[], flag: string): boolean {
  const separator = args.indexOf('--');
  return (separator < 0 ? args : args.slice(0, separator)).includes(flag);
}

/** Returns undefined if the user asks for help. @throws UsageError */
export function parseArguments(args: readonly string[]): CliArguments | undefined {
  const separator = args.indexOf('--');
  const ownArgs = separator < 0 ? args : args.slice(0, separator);
  const { values, positionals } = parse(ownArgs);
  if (values.help || ownArgs.length === 0) return undefined;
  const [given = '', ...rest] = positionals;
  const command = given === 'list' ? 'ls' : given;
  if (!COMMANDS.includes(command)) throw new UsageError(`unknown command; use one of ${COMMANDS.join(', ')}`);
  for (const [name, { commands }] of Object.entries(OPTIONS)) {
    if (!(name in values) || (commands as readonly string[]).includes(command)) continue;
    throw new UsageError(`${command} has no option --${name}`);
  }
  const [key = '', ...more] = rest;
  if (command === 'ls' && rest.length > 0) throw new UsageError('ls takes no key; use --prefix');
  if (command === 'status' && rest.length > 0) throw new UsageError('status takes no key');
  const jobActions = [values.retry, values.resolve, values.forget, values.pause, values.resume].filter(Boolean).length;
  if (jobActions > 1) throw new UsageError('give only one of --retry, --resolve, --forget, --pause and --resume');
  if (values.check && jobActions > 0) throw new UsageError('--check only reads jobs, so give it without an action');
  if (values.at !== undefined && !values.retry && !values.resolve)
    throw new UsageError('--at requires --retry or --resolve');
  if (values['if-incomplete'] && !(values.retry && values.at !== undefined))
    throw new UsageError('--if-incomplete requires --retry --at <time>');
  if (new Set(values.at).size > 1) throw new UsageError('give --at once; for a range, use --at <first>/<last>');
  const [at, until, ...further] = values.at?.[0]!.split('/').map(parseTime) ?? [];
  if (until && values.retry && !values['if-incomplete'])
    throw new UsageError('add --if-incomplete to retry a range, or give --at one time');
  if (further.length > 0 || (until && until < at!)) throw new UsageError('give a range as --at <first>/<last>');
  if (command === 'jobs' && (more.length > 0 || (jobActions > 0 && key === ''))) {
    throw new UsageError('give the name of one job');
  }
  if (['inspect', 'release', 'run'].includes(command) && (key === '' || more.length > 0)) {
    throw new UsageError(`${command} takes one key`);
  }
  if ('lease-namespace' in values && !values.node?.includes(KUBERNETES)) {
    throw new UsageError('--lease-namespace requires --node kubernetes');
  }
  if (values.replicas !== undefined && !/^\d+$/.test(values.replicas)) {
    throw new UsageError('--replicas is a whole number, such as 1');
  }
  const program = separator < 0 ? [] : args.slice(separator + 1);
  if ((command === 'run') !== program.length > 0) {
    throw new UsageError(
      command === 'run' ? 'add the command to run after --' : `${command} takes no command after --`,
    );
  }
  return {
    command: command as CommandName,
    key,
    nodes: values.node ?? [],
    store: storeOf(values),
    cluster: values.cluster ?? false,
    sentinel: values.sentinel,
    fallback: values.fallback ?? false,
    namespace: values.namespace,
    leaseNamespace: values['lease-namespace'],
    json: values.json ?? false,
    yes: values.yes ?? false,
    check: values.check ?? false,
    retry: values.retry ?? false,
    ifIncomplete: values['if-incomplete'] ?? false,
    at,
    until,
    resolve: values.resolve ?? false,
    forget: values.forget ?? false,
    pause: values.pause ?? false,
    resume: values.resume ?? false,
    prefix: values.prefix,
    nodeTimeout: duration(values['node-timeout']),
    lockOptions: lockOptionsOf(values),
    grace: duration(values.grace),
    quarantine: duration(values.quarantine),
    replicas: values.replicas === undefined ? undefined : Number(values.replicas),
    passCredentials: values['pass-credentials'] ?? false,
    program,
  };
}

function parse(args: readonly string[]) {
  const options = { ...OPTIONS, help: { type: 'boolean', short: 'h' } } as const;
  try {
    return parseArgs({ args: [...args], options, allowPositionals: true });
  } catch (error) {
    // Only the first sentence of the message describes the error.
    throw new UsageError((error as Error).message.split(/\.\s/)[0]!);
  }
}

function storeOf({
  store,
  cluster,
  sentinel,
  fallback,
  node,
}: ReturnType<typeof parse>['values']): CliArguments['store'] {
  if (store !== undefined && store !== 'redis' && store !== 'postgres')
    throw new UsageError('--store is redis or postgres');
  if (sentinel === '') throw new UsageError('--sentinel takes the name of the primary');
  if (cluster && sentinel) throw new UsageError('give either --cluster or --sentinel');
  if (store === 'postgres' && (cluster || sentinel || fallback || node)) {
    throw new UsageError(
      '--store postgres uses DATABASE_URL, and allows no --node, --cluster, --sentinel or --fallback',
    );
  }
  return cluster || sentinel ? 'redis' : store;
}

function lockOptionsOf(values: object): LockOptions {
  const given = [...LOCK_FLAGS].filter(([flag]) => flag in values);
  return Object.fromEntries(given.map(([flag, name]) => [name, duration(Reflect.get(values, flag) as string)]));
}

/** Accepts ISO 8601, and the form in warnings. Without a zone, the time would depend on the machine of the operator. */
function parseTime(text: string): Date {
  const [, day, clock, zone] = TIME_WITH_ZONE.exec(text) ?? [];
  const time = new Date(`${day}T${clock}${zone === ' UTC' ? 'Z' : zone}`);
  // `Date` turns February 30 into a day in March.
  const isValid = !Number.isNaN(time.getTime()) && new Date(day!).toISOString().startsWith(day!);
  if (!isValid) throw new UsageError('--at is a date and a time with its zone, such as 2027-01-01T03:00Z');
  return time;
}

function duration(text: string | undefined): Duration | undefined {
  return text !== undefined && SECONDS.test(text) ? Number(text) : text;
}
