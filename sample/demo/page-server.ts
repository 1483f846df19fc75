import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { basename, extname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { HttpException, NotFoundException, ServiceUnavailableException } from '@nestjs/common';
import { build, stop } from 'esbuild';
import { projectFile } from './local-servers.js';
import { refuseOtherSites } from './other-sites.js';
import type { Playground } from './playground.js';

interface Reply {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

const TYPES: Record<string, string> = { '.html': 'text/html', '.js': 'text/javascript', '.css': 'text/css' };
const HEADERS = {
  // In a frame of another site, the user could be tricked into pressing a button.
  'Content-Security-Policy': "default-src 'self'; img-src data:; frame-ancestors 'none'",
  'X-Content-Type-Options': 'nosniff',
  'Cache-Control': 'no-store',
};

/** Serves the page of the demo. It is no part of an instance, because scenarios freeze and replace those. */
export class PageServer {
  private readonly server = createServer((request, response) => {
    refuseOtherSites(request, response, () => void this.respond(request, response));
  });
  private playground: Playground | undefined;

  private constructor(private readonly files: ReadonlyMap<string, Reply>) {}

  static async start(): Promise<PageServer> {
    const page = new PageServer(await bundlePage());
    await once(page.server.listen(0, '127.0.0.1'), 'listening');
    return page;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}/`;
  }

  /** Until this call, the page says that the checks are running. */
  serve(playground: Playground): void {
    this.playground = playground;
  }

  async close(): Promise<void> {
    const closed = once(this.server, 'close');
    this.server.close();
    this.server.closeAllConnections();
    await closed;
  }

  private async respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { status, type, body } = await this.route(request).catch((error: Error) => ({
      status: error instanceof HttpException ? error.getStatus() : 500,
      type: 'text/plain',
      body: error.message,
    }));
    response.writeHead(status, { ...HEADERS, 'Content-Type': `${type}; charset=utf-8` }).end(body);
  }

  private async route({ method, url = '' }: IncomingMessage): Promise<Reply> {
    const [path = ''] = url.split('?');
    const isRead = method === 'GET' || method === 'HEAD';
    const file = this.files.get(path === '/' ? '/index.html' : path);
    if (isRead && file) return file;

    if (!this.playground) throw new ServiceUnavailableException('The demo is still running its checks.');
    if (isRead && path === '/state') {
      return { status: 200, type: 'application/json', body: JSON.stringify(await this.playground.readState()) };
    }
    const [, scenario] = /^\/scenarios\/(\w+)$/.exec(path) ?? [];
    if (method === 'POST' && scenario) {
      this.playground.start(scenario);
      return { status: 202, type: 'text/plain', body: 'The scenario has started.' };
    }
    throw new NotFoundException(
      'This address has only the page of the demo. The page lists the addresses of the shop.',
    );
  }
}

/** Returns the files of the page by their paths. This is so quick that it needs no step in the build. */
async function bundlePage(): Promise<Map<string, Reply>> {
  const { outputFiles } = await build({
    absWorkingDir: fileURLToPath(projectFile('sample/demo/page')),
    entryPoints: ['index.html', 'main.tsx'],
    loader: { '.html': 'copy' },
    outdir: 'dist',
    write: false,
    bundle: true,
    target: 'es2022',
  });
  await stop();
  return new Map(
    outputFiles.map(({ path, text }) => [
      `/${basename(path)}`,
      { status: 200, type: TYPES[extname(path)] ?? 'text/plain', body: text },
    ]),
  );
}
