import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { type ManagedProcess, removeFolder } from '../processes/managed-process.js';

/** A real server on a loopback port, which ends with the process that started it. Its files are in its own folder. */
export abstract class ServerProcess {
  constructor(
    readonly port: number,
    readonly folder: string,
    private process: ManagedProcess,
    private readonly launch: () => Promise<ManagedProcess>,
  ) {}

  get pid(): number {
    return this.process.pid;
  }

  get running(): boolean {
    return this.process.running;
  }

  /** The log of the server. */
  get log(): string {
    return this.process.output;
  }

  /** Ends the server, also if it is paused, and deletes its files. Further calls have no effect. */
  async stop(): Promise<void> {
    await this.process.kill();
    await removeFolder(this.folder);
  }

  /** Kills the server. `restart` starts it again. */
  async kill(): Promise<void> {
    await this.process.kill();
  }

  /** Pauses the server. Connections stay open, but there are no replies. */
  freeze(): void {
    this.process.freeze();
  }

  thaw(): void {
    this.process.thaw();
  }

  /** Kills the server if it runs, and starts it on the same port with the files that it has written. */
  async restart(): Promise<void> {
    await this.process.kill();
    this.process = await this.launch();
  }

  /** Restarts the server, and copies its folder `data` in between. */
  async backUp(): Promise<void> {
    await this.process.kill();
    await cp(join(this.folder, 'data'), join(this.folder, 'backup'), { recursive: true });
    await this.restart();
  }

  /** Restarts the server with the data of `backUp`. */
  async restore(): Promise<void> {
    await this.process.kill();
    await removeFolder(join(this.folder, 'data'));
    await cp(join(this.folder, 'backup'), join(this.folder, 'data'), { recursive: true });
    await this.restart();
  }
}
