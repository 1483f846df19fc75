import { COMMANDS, EXIT, OPTIONS, type CommandName } from './usage.js';

interface HelpSection {
  /** The commands whose own help has this section. The general help has all sections. */
  readonly commands: readonly string[];
  readonly text: string;
}

const SECTIONS: readonly HelpSection[] = [
  {
    commands: [],
    text: `List, inspect and release locks, show scheduled jobs and servers, or run a command while holding a lock.
`,
  },
  { commands: ['ls'], text: `  nestjs-fenced-lock ls [--prefix <text>] [--json]` },
  { commands: ['inspect'], text: `  nestjs-fenced-lock inspect <key> [--json]` },
  { commands: ['status'], text: `  nestjs-fenced-lock status [--json]` },
  { commands: ['release'], text: `  nestjs-fenced-lock release <key> [--yes] [--json]` },
  {
    commands: ['jobs'],
    text: `  nestjs-fenced-lock jobs [<name>] [--json]
  nestjs-fenced-lock jobs <name> [--json] (--check | --forget | --pause | --resume)
  nestjs-fenced-lock jobs <name> [--json] --run [--even-if-paused]
  nestjs-fenced-lock jobs <name> [--json] --retry [--at <time> [--if-incomplete]]
  nestjs-fenced-lock jobs <name> [--json] --retry --at <first>/<last> --if-incomplete
  nestjs-fenced-lock jobs <name> [--json] --resolve [--at <time>]`,
  },
  { commands: ['run'], text: `  nestjs-fenced-lock run <key> [options] -- <command> [arguments]` },
  {
    commands: [],
    text: `  nestjs-fenced-lock help [<command>]
  nestjs-fenced-lock --version`,
  },
  {
    commands: COMMANDS,
    text: `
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
`,
  },
  {
    commands: ['ls'],
    text: `Options of ls:
  --prefix <text>        list only keys that start with this text.`,
  },
  {
    commands: OPTIONS.json.commands,
    text: `Options of all commands except run:
  --json                 print only JSON, with one lock, job or result per line.`,
  },
  {
    commands: ['jobs'],
    text: `Options of jobs:
  --check                exit with ${EXIT.needsAction} if this job needs a person, or is not found. Without a name,
                         it checks all jobs, and fails if it finds none.
  --run                  ask an instance to run this job now, for the latest time of its schedule.
  --even-if-paused       with --run: run a paused job once. It stays paused.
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
  --resume               end that pause. The times in it are not caught up.`,
  },
  {
    commands: ['release'],
    text: `Options of release:
  --yes                  release without confirmation.`,
  },
  {
    commands: ['ls', 'status', 'run'],
    text: `Options of ls, status and run:
  --quarantine <time>    as in forRoot(). Default the ttl.`,
  },
  {
    commands: ['status', 'run'],
    text: `Options of status and run:
  --replicas <number>    as in forRoot(). Default 0.`,
  },
  {
    commands: ['run'],
    text: `Options of run:
  --ttl <time>           how long the key stays locked if this process dies. Default 30.
  --wait <time>          how long to wait if the key is busy. Default 0.
  --min-hold <time>      keep the key locked for at least this time. Default 0.
  --max-hold <time>      stop the command after this time. Default none.
  --grace <time>         time between SIGTERM and SIGKILL if the lock is lost. Default 5s.
  --allow-eviction       accept a Redis that deletes keys when its memory is full. Default off.
  --pass-credentials     pass the address of the lock store to the command. Default off.`,
  },
  {
    commands: COMMANDS,
    text: `
A time is a number of seconds, or has a unit: 30, 500ms, 2h.`,
  },
  {
    commands: ['inspect', 'release', 'run'],
    text: `A key that begins with - comes after all options and --. For run, a second -- follows it.`,
  },
  {
    commands: ['run'],
    text: `The command gets the fencing token in FENCING_TOKEN and the key in LOCK_KEY. It doesn't get
the variables from which this tool reads the address or the password of the lock store.`,
  },
  {
    commands: COMMANDS,
    text: `
Exit codes:`,
  },
  {
    commands: ['run'],
    text: `  run exits with the code of the command, or with 128 + n if signal n ended it. Other codes:`,
  },
  {
    commands: ['inspect', 'release', 'jobs', 'status'],
    text: `  ${EXIT.notFound}    inspect, release: the key is not locked; jobs: there is no such job or run
       jobs --check: a job needs a person, or there is no job
       status: locks can be taken, but not all servers are up`,
  },
  {
    commands: COMMANDS,
    text: `  ${EXIT.usage}   invalid arguments
  ${EXIT.unavailable}   the lock store is unavailable`,
  },
  {
    commands: ['run'],
    text: `  ${EXIT.lost}   the lock was lost, and the command was stopped
  ${EXIT.busy}   another process holds the lock
  ${EXIT.commandNotExecutable}  the command can't be executed
  ${EXIT.commandNotFound}  the command was not found`,
  },
];

/** Returns the help of one command, or that of all. */
export function formatHelp(command?: CommandName): string {
  const sections = SECTIONS.filter(({ commands }) => command === undefined || commands.includes(command));
  return sections.map(({ text }) => `${text}\n`).join('');
}
