import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { bulk, parseCommand } from './fake-redis.js';

const MARKER = `${bulk('reply of the proxy')}\r\n`;
const SCRIPT = /^eval(?:sha)?$/i;

/**
 * A proxy for a Redis that replaces the replies to scripts. The server still executes the scripts, so a test can check that their effects are undone.
 */
export class AnsweringProxy {
  /** The replacement in RESP, such as `+OK`. Undefined: the reply of the server. */
  reply: string | undefined;
  private readonly sockets = new Set<Socket>();

  private constructor(
    private readonly server: Server,
    private readonly targetPort: number,
  ) {
    server.on('connection', (client) => this.serve(client));
  }

  static async start(targetPort: number): Promise<AnsweringProxy> {
    const proxy = new AnsweringProxy(createServer(), targetPort);
    proxy.server.listen(0, '127.0.0.1');
    await once(proxy.server, 'listening');
    return proxy;
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  async close(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    this.server.close();
    await once(this.server, 'close');
  }

  private serve(client: Socket): void {
    const target = connect(this.targetPort, '127.0.0.1');
    /** The replacements for the markers that the server returns, in order. */
    const replies: string[] = [];
    let commands = '';
    client.setEncoding('latin1').on('data', (text: string) => {
      commands += text;
      for (let parsed = parseCommand(commands); parsed; parsed = parseCommand(commands)) {
        const command = commands.slice(0, parsed.length);
        commands = commands.slice(parsed.length);
        if (this.reply === undefined || !SCRIPT.test(parsed.args[0]!)) target.write(command, 'latin1');
        else {
          replies.push(`${this.reply}\r\n`);
          // The server returns a marker instead of the reply to the script.
          target.write(
            `${encode('CLIENT', 'REPLY', 'SKIP')}${command}${encode('ECHO', 'reply of the proxy')}`,
            'latin1',
          );
        }
      }
    });
    let answers = '';
    target.setEncoding('latin1').on('data', (text: string) => {
      answers += text;
      // Wait for the rest of an incomplete marker.
      if (MARKER.startsWith(answers.slice(answers.lastIndexOf('$'))) && !answers.endsWith(MARKER)) return;
      client.write(
        answers.replaceAll(MARKER, () => replies.shift()!),
        'latin1',
      );
      answers = '';
    });
    for (const [socket, other] of [
      [client, target],
      [target, client],
    ] as const) {
      this.sockets.add(socket);
      socket.on('error', () => undefined); // 'close' follows
      socket.on('close', () => {
        this.sockets.delete(socket);
        other.destroy();
      });
    }
  }
}

function encode(...args: string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `${bulk(arg)}\r\n`).join('')}`;
}
