import { parseArgs } from 'node:util';
import type { Duration } from '../common/duration.js';
import { describeValue } from '../common/redact.js';
import { optionsFor, type LockOptions } from '../locks/lock.options.js';
import { parseTime } from './parse-time.js';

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

/** The `--node` for locks in the Kubernetes cluster in which this process runs. */
export const KUBERNETES = 'kubernetes';

export type CommandName = 'ls' | 'status' | 'inspect' | 'release' | 'jobs' | 'run';

/** The options that are used as they are given, by their names in `OPTIONS`, and the arguments that are converted. */
export interface CliArguments extends Readonly<Omit<Values, 'at' | 'replicas' | 'store'>> {
  readonly command: CommandName;
  /** The name of the job for `jobs`, if there is one. Empty for `ls` and `status`. */
  readonly key: string;
  readonly nodes: readonly string[];
  readonly store: 'redis' | 'postgres' | undefined;
  /** What `jobs` is asked to change, if anything. */
  readonly action: (typeof JOB_ACTIONS)[number] | undefined;
  /** For `--retry`: the scheduled time. */
  readonly at: Date | undefined;
  /** The last time, if `--at` has a range. */
  readonly until: Date | undefined;
  /** For `run`. */
  readonly lockOptions: LockOptions;
  readonly replicas: number | undefined;
  /** For `run`: the command and its arguments after `--`. */
  readonly program: readonly string[];
}

type Values = ReturnType<typeof parse>['values'];

const JOB_ACTIONS = ['run', 'retry', 'resolve', 'forget', 'pause', 'resume'] as const;

const STRING = { type: 'string' } as const;
const FLAG = { type: 'boolean' } as const;

export const COMMANDS: readonly string[] = [
  'ls',
  'status',
  'inspect',
  'release',
  'jobs',
  'run',
] satisfies CommandName[];

const COMMANDS_WITH_KEY: readonly string[] = ['inspect', 'release', 'run'] satisfies CommandName[];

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
  run: { ...FLAG, commands: ['jobs'] },
  'even-if-paused': { ...FLAG, commands: ['jobs'] },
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
  'allow-eviction': { ...FLAG, commands: ['run'] },
  'pass-credentials': { ...FLAG, commands: ['run'] },
} as const;

const SECONDS = /^(?:\d+(?:\.\d+)?|\.\d+)$/;

/** An argument after `--` is no option of this tool: it is a key, or belongs to the command of `run`. */
function ownArgumentsOf(args: readonly string[]): readonly string[] {
  const separator = args.indexOf('--');
  return separator < 0 ? args : args.slice(0, separator);
}

export function hasOwnFlag(args: readonly string[], flag: string): boolean {
  return ownArgumentsOf(args).includes(flag);
}

function findCommand(name = ''): CommandName | undefined {
  if (name === 'list') return 'ls';
  return COMMANDS.includes(name) ? (name as CommandName) : undefined;
}

/** Returns the command in `help <command>` or `<command> --help`. */
export function findHelpTopic(args: readonly string[]): CommandName | undefined {
  const [first, second] = parse(ownArgumentsOf(args)).positionals;
  return findCommand(first === 'help' ? second : first);
}

/** Returns undefined if the user asks for help. @throws UsageError */
export function parseArguments(args: readonly string[]): CliArguments | undefined {
  const ownArgs = ownArgumentsOf(args);
  const { values, positionals } = parse(ownArgs);
  const [given, ...ownOperands] = positionals;
  if (values.help || given === 'help' || ownArgs.length === 0) return undefined;
  const command = findCommand(given);
  if (!command) throw new UsageError(`unknown command; use one of ${COMMANDS.join(', ')}`);
  for (const [name, { commands }] of Object.entries(OPTIONS)) {
    if (!(name in values) || (commands as readonly string[]).includes(command)) continue;
    throw new UsageError(`${command} has no option --${name}`);
  }
  const { operands, program } = splitOperands(command, ownOperands, args.slice(ownArgs.length + 1));
  const [key = '', ...more] = operands;
  if (command === 'ls' && operands.length > 0) throw new UsageError('ls takes no key; use --prefix');
  if (command === 'status' && operands.length > 0) throw new UsageError('status takes no key');
  const [action, ...otherActions] = JOB_ACTIONS.filter((name) => values[name]);
  if (otherActions.length > 0)
    throw new UsageError('give only one of --run, --retry, --resolve, --forget, --pause and --resume');
  if (values.check && action) throw new UsageError('--check only reads jobs, so give it without an action');
  if (values.at !== undefined && !values.retry && !values.resolve)
    throw new UsageError('--at requires --retry or --resolve');
  if (values['if-incomplete'] && !(values.retry && values.at !== undefined))
    throw new UsageError('--if-incomplete requires --retry --at <time>');
  if (values['even-if-paused'] && !values.run) throw new UsageError('--even-if-paused requires --run');
  if (new Set(values.at).size > 1) throw new UsageError('give --at once; for a range, use --at <first>/<last>');
  if (values.at !== undefined && more.length > 0)
    throw new UsageError(
      'give the name of one job, and put a time with spaces in quotes, as in --at "2027-01-01 03:00:00 UTC"',
    );
  const [at, until, ...further] = values.at?.[0]!.split('/').map(toTime) ?? [];
  if (until && values.retry && !values['if-incomplete'])
    throw new UsageError('add --if-incomplete to retry a range, or give --at one time');
  if (further.length > 0 || (until && until < at!)) throw new UsageError('give a range as --at <first>/<last>');
  if (command === 'jobs' && (more.length > 0 || (action && key === ''))) {
    throw new UsageError('give the name of one job');
  }
  if (COMMANDS_WITH_KEY.includes(command) && (key === '' || more.length > 0)) {
    throw new UsageError(`${command} takes one key`);
  }
  if ('lease-namespace' in values && !values.node?.includes(KUBERNETES)) {
    throw new UsageError('--lease-namespace requires --node kubernetes');
  }
  if (values.replicas !== undefined && !/^\d+$/.test(values.replicas)) {
    throw new UsageError('--replicas is a whole number, such as 1');
  }
  if (command === 'run' && program.length === 0) throw new UsageError('add the command to run after --');
  return {
    ...values,
    command,
    key,
    nodes: values.node ?? [],
    store: storeOf(values),
    action,
    at,
    until,
    lockOptions: lockOptionsOf(values),
    replicas: values.replicas === undefined ? undefined : Number(values.replicas),
    program,
  };
}

/** A key that begins with a minus comes after `--`. The command of `run` then follows a second `--`. */
function splitOperands(
  command: CommandName,
  before: readonly string[],
  after: readonly string[],
): { operands: readonly string[]; program: readonly string[] } {
  if (command !== 'run') return { operands: [...before, ...after], program: [] };
  const hasKeyAfter = before.length === 0 && after[1] === '--';
  return hasKeyAfter ? { operands: after.slice(0, 1), program: after.slice(2) } : { operands: before, program: after };
}

function parse(args: readonly string[]) {
  const options = { ...OPTIONS, help: { type: 'boolean', short: 'h' } } as const;
  try {
    return parseArgs({ args: [...args], options, allowPositionals: true });
  } catch (error) {
    // Only the first sentence of the message describes the error.
    const problem = (error as Error).message.split(/\.\s/)[0]!;
    throw new UsageError(problem + adviseOnMinus(problem, args));
  }
}

/** `parseArgs` reads each argument that begins with a minus as an option. Begins with a full stop, or is empty. */
function adviseOnMinus(problem: string, args: readonly string[]): string {
  if (problem.includes("'--prefix' argument is ambiguous"))
    return '. If the prefix begins with -, write --prefix=<text>';
  const command = args.find((arg) => COMMANDS_WITH_KEY.includes(arg));
  if (!command || !problem.startsWith('Unknown option')) return '';
  return `. If the key begins with -, write ${command} [options] -- <key>${command === 'run' ? ' -- <command>' : ''}`;
}

function storeOf({ store, cluster, sentinel, fallback, node }: Values): CliArguments['store'] {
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
  return Object.fromEntries(given.map(([flag, name]) => [name, toDuration(Reflect.get(values, flag) as string)]));
}

function toTime(text: string): Date {
  const time = parseTime(text);
  if (time) return time;
  throw new UsageError(
    `--at is a date and a time with its zone, such as 2027-01-01T03:00Z, and not ${describeValue(text)}. The zone is Z, UTC or an offset such as +01:00`,
  );
}

/** On the command line, a number of seconds is text. */
export function toDuration(text: string): Duration {
  return SECONDS.test(text) ? Number(text) : text;
}
