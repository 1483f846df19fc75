import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, request, type Server } from 'node:https';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { freePort } from '../../support/servers/free-port.js';
import type { KubernetesServer, Verb } from '../../support/servers/kubernetes-server.js';

type Kind = Verb | 'readyz';
type Reply = { status: number; body: object; headers?: Record<string, string> } | 'lost';

/** Passes requests to the real API server and records them. Replaces the replies that it can't be made to give. */
export class ApiProxy {
  readonly requests: Kind[] = [];
  /** Returns undefined for the real reply. With `lost`, the server executes the request. */
  script: ((kind: Kind, url: string) => Reply | undefined) | undefined;
  /** Moves the time in the replies. */
  clockJumpMs = 0;
  /** Replaces the time of the server in its responses. */
  fixedTime: number | undefined;
  /** The watches that report changes: the response to the client, and the one of the server. */
  readonly watches = new Map<ServerResponse, IncomingMessage>();
  readonly #listener: Server;
  readonly #usedConnections = new Set<Socket>();
  #failedServer: { readonly connections: ReadonlySet<Socket>; readonly reply: Reply } | undefined;

  private constructor(
    private readonly target: KubernetesServer,
    private readonly port: number,
  ) {
    this.#listener = createServer(target.certificate, (incoming, response) => this.#handle(incoming, response));
  }

  static async start(target: KubernetesServer): Promise<ApiProxy> {
    const proxy = new ApiProxy(target, await freePort());
    await proxy.listen();
    return proxy;
  }

  get url(): string {
    return `https://127.0.0.1:${this.port}`;
  }

  async listen(): Promise<void> {
    await once(this.#listener.listen(this.port, '127.0.0.1'), 'listening');
  }

  close(): void {
    this.#listener.close().closeAllConnections();
  }

  replyOnce(kind: Kind, reply: Reply): void {
    const replies = [reply];
    this.script = (each) => (each === kind ? replies.pop() : undefined);
  }

  /** Acts as a load balancer whose server has failed: the present connections get `reply`, and new ones work. */
  failPresentConnections(reply: Reply): void {
    this.#failedServer = { connections: new Set(this.#usedConnections), reply };
  }

  /** Keeps the present watches open, but reports nothing to them any more. */
  silenceWatches(): void {
    for (const [response, upstream] of this.watches) upstream.unpipe(response);
    this.watches.clear();
  }

  /** Ends the watches, as after their timeout. */
  endWatches(): void {
    const responses = [...this.watches.keys()];
    this.silenceWatches();
    for (const response of responses) response.end();
  }

  #handle(incoming: IncomingMessage, response: ServerResponse): void {
    const { method = '', url = '', headers } = incoming;
    const kind = kindOf(method, url);
    this.requests.push(kind);
    this.#usedConnections.add(incoming.socket);
    const hasFailed = this.#failedServer?.connections.has(incoming.socket);
    const reply = hasFailed ? this.#failedServer!.reply : this.script?.(kind, url);
    if (reply && reply !== 'lost') {
      response.writeHead(reply.status, reply.headers).end(`${JSON.stringify(reply.body)}\n`);
      return;
    }
    const sent = request(this.target.url + url, { method, headers, ca: this.target.authority.own.cert }, (upstream) => {
      if (reply === 'lost') return;
      const date = new Date(this.fixedTime ?? Date.parse(upstream.headers.date!) + this.clockJumpMs).toUTCString();
      response.writeHead(upstream.statusCode!, { ...upstream.headers, date }).flushHeaders();
      if (kind === 'watch') this.watches.set(response, upstream);
      upstream.on('error', () => response.destroy()).pipe(response);
    });
    sent.on('error', () => response.destroy());
    pipeline(incoming, sent, () => undefined);
    response.on('close', () => {
      this.watches.delete(response);
      if (kind === 'watch' || !response.writableEnded) sent.destroy();
    });
  }
}

/** Returns a refusal in the format of the API. */
export function refusal(status: number, message: string, headers: Record<string, string> = {}): Reply {
  return { status, headers, body: { kind: 'Status', metadata: {}, code: status, message } };
}

function kindOf(method: string, url: string): Kind {
  if (method !== 'GET') return method === 'POST' ? 'create' : method === 'PUT' ? 'update' : 'delete';
  if (url === '/readyz') return 'readyz';
  return url.includes('watch=true') ? 'watch' : url.includes('?') ? 'list' : 'get';
}
