import { cp, mkdtemp } from 'node:fs/promises';
import { basename, join, relative } from 'node:path';
import { ManagedProcess } from '../../support/processes/managed-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { runCommand } from './run-command.js';

/** Stands in for an image, without a Docker engine. The folder is its `WORKDIR`. */
export interface Image {
  readonly folder: string;
  readonly env: Record<string, string>;
  command: readonly string[];
}

export interface Container {
  readonly process: ManagedProcess;
  /** Sends SIGTERM to the first process only, as `docker stop` does. */
  terminate(): void;
}

export const newFolder = (name: string): Promise<string> => mkdtemp(join(process.env.APPLICATIONS_FOLDER!, `${name}-`));

/** Follows a Dockerfile, with a new folder for each stage, and an empty npm cache. */
export async function buildImage(dockerfile: string, dockerignore: string, project: string): Promise<Image> {
  const context = await newFolder('context');
  const patterns = dockerignore.trim().replaceAll('.', '\\.').replaceAll('*', '[^/]*').split('\n');
  const ignored = new RegExp(`^(${patterns.join('|')})$`);
  await cp(project, context, { recursive: true, filter: (path) => !ignored.test(relative(project, path)) });
  const npm = { npm_config_cache: await newFolder('cache'), npm_config_audit: 'false' };
  const stages = new Map<string, string>();
  let image!: Image;
  for (const line of dockerfile.split('\n').filter(Boolean)) {
    const [instruction = '', ...words] = line.split(' ');
    const text = words.join(' ');
    switch (instruction) {
      case 'FROM':
        image = { folder: await newFolder('stage'), env: {}, command: [] };
        stages.set(`--from=${words.at(-1)}`, image.folder);
        break;
      case 'COPY': {
        const stage = stages.get(words[0]!);
        await copy(stage ?? context, stage ? words.slice(1) : words, image.folder);
        break;
      }
      case 'RUN':
        await runCommand('sh', ['-c', text], image.folder, { ...npm, ...image.env });
        break;
      case 'ENV':
        Object.assign(image.env, Object.fromEntries([text.split('=')]));
        break;
      case 'CMD':
        image.command = JSON.parse(text) as string[];
        break;
      default:
        if (!['WORKDIR /app', 'USER node'].includes(line)) throw new Error(`The test can't follow "${line}".`);
    }
  }
  return image;
}

async function copy(from: string, paths: readonly string[], to: string): Promise<void> {
  const target = paths.at(-1)!;
  for (const source of paths.slice(0, -1)) {
    const destination = join(to, target, target.endsWith('/') ? basename(source) : '');
    await cp(join(from, source.replace(/^\/app/, '')), destination, { recursive: true, verbatimSymlinks: true });
  }
}

/** Runs the command as the first process of a PID namespace. With a user namespace around it, that needs no root. */
export async function startContainer(image: Image, env: Record<string, string>): Promise<Container> {
  // /proc still belongs to the outer namespace, so it has the pid to which the test can send a signal.
  const printPid = 'read pid rest < /proc/self/stat; echo "Outer pid: $pid."; exec "$@"';
  const args = ['--user', '--pid', '--kill-child', 'sh', '-c', printPid, 'sh', ...image.command];
  const started = await ManagedProcess.start('unshare', args, {
    cwd: image.folder,
    env: { PATH: process.env.PATH, ...image.env, ...env },
    stdio: 'pipe',
  });
  onTestFinished(async () => void (await started.kill()));
  const pidLine = /Outer pid: (\d+)\./;
  await started.waitForOutput(pidLine);
  const pid = Number(pidLine.exec(started.output)![1]);
  return { process: started, terminate: () => void process.kill(pid, 'SIGTERM') };
}
