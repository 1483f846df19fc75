import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { createInterface } from 'node:readline';

export interface ExecutedCommand {
  readonly name: string;
  readonly args: readonly string[];
  /** Whether a script called the command. */
  readonly byScript: boolean;
}

/**
 * Reports every command that a Redis server executes.
 *
 * `monitor()` of ioredis fails if the server executes a command right after it confirmed the monitor.
 */
export class RedisMonitor {
  private constructor(private readonly socket: Socket) {}

  static async start(port: number, onCommand: (command: ExecutedCommand) => void): Promise<RedisMonitor> {
    const socket = connect(port, '127.0.0.1');
    const lines = createInterface(socket);
    const confirmed = once(lines, 'line');
    socket.write('MONITOR\r\n');
    const [reply] = (await confirmed) as [string];
    if (reply !== '+OK') throw new Error(`Redis refused MONITOR: ${reply}`);
    lines.on('line', (line) => onCommand(parse(line)));
    return new RedisMonitor(socket);
  }

  /** Reports the commands only after `work`. Parsing many can block this process for longer than a request may take. */
  async pauseDuring(work: () => Promise<unknown>): Promise<void> {
    this.socket.pause();
    await work().finally(() => this.socket.resume());
  }

  disconnect(): void {
    this.socket.destroy();
  }
}

/** A line has the form `+1797908819.855227 [0 127.0.0.1:59262] "get" "a\x00"`. */
function parse(line: string): ExecutedCommand {
  const words = line.match(/"(?:[^"\\]|\\.)*"/g) ?? [];
  const [name = '', ...args] = words.map((word) => unescape(word.slice(1, -1)));
  return { name: name.toUpperCase(), args, byScript: /^\S+ \[\d+ lua\]/.test(line) };
}

const CONTROL_CHARACTERS: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', a: '\x07', b: '\b' };

function unescape(text: string): string {
  const bytes = text.replace(/\\(?:x([0-9a-f]{2})|(.))/g, (_, hex?: string, character = '') =>
    hex ? String.fromCharCode(parseInt(hex, 16)) : (CONTROL_CHARACTERS[character] ?? character),
  );
  return Buffer.from(bytes, 'latin1').toString();
}
