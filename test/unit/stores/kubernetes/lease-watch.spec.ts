import { describe, expect, it } from '@jest/globals';
import { addAbortSignal, PassThrough } from 'node:stream';
import type { ApiClient, ApiRequest } from '../../../../lib/stores/kubernetes/api-client.js';
import { LeaseWatch, type LeaseEvent } from '../../../../lib/stores/kubernetes/lease-watch.js';
import { Reachability } from '../../../../lib/stores/support/reachability.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

/** A request for a watch, which the test answers. */
interface WatchRequest {
  readonly version: string | null;
  readonly signal: AbortSignal;
  accept(): Promise<void>;
  fail(): void;
  report(version: string): Promise<void>;
}

/** Starts a watch that the server has accepted. `seen` gets each list, and the version of each event. */
async function start() {
  const runtime = new ManualRuntime();
  const reachability = new Reachability('kubernetes');
  const requests: WatchRequest[] = [];
  const seen: unknown[] = [];
  const open = ({ path }: ApiRequest, signal: AbortSignal) =>
    new Promise((resolve, reject) => {
      const response = addAbortSignal(signal, new PassThrough()).on('error', reject);
      requests.push({
        version: new URLSearchParams(path).get('resourceVersion'),
        signal,
        accept() {
          reachability.up();
          resolve(Object.assign(response, { statusCode: 200 }));
          return runtime.advance(0);
        },
        fail: () => reject(new Error('no answer in time')),
        report(resourceVersion) {
          response.write(`${JSON.stringify({ type: 'MODIFIED', object: { metadata: { resourceVersion } } })}\n`);
          return runtime.advance(0);
        },
      });
    });
  const api = { reachability, open, startTimeout: () => () => undefined } as unknown as ApiClient;
  const listener = {
    async readAll() {
      seen.push('list');
      return '1';
    },
    onEvent: ({ object }: LeaseEvent) => void seen.push(object.metadata.resourceVersion),
    log: (message: string) => void seen.push(message),
  };
  const watch = new LeaseWatch(api, '?', listener, runtime);
  void watch.start();
  await runtime.advance(0);
  await requests[0]!.accept();

  /** Lets another request time out, and returns the request for the next watch. */
  async function timeOut(): Promise<WatchRequest> {
    reachability.up();
    reachability.down('no answer in time');
    await runtime.advance(100);
    return requests.at(-1)!;
  }
  const openRequests = () => requests.filter(({ signal }) => !signal.aborted);
  return { runtime, watch, first: requests[0]!, requests, seen, timeOut, openRequests };
}

describe('After the timeout of another request, a watch', () => {
  it('continues on a new connection from its last version, as fast the tenth time as the first', async () => {
    const { seen, timeOut, openRequests } = await start();
    for (let version = 1; version <= 10; version++) {
      const next = await timeOut();
      await next.accept();
      await next.report(String(version + 1));
      expect([next.version, openRequests()]).toEqual([String(version), [next]]);
    }
    expect(seen.join(' ')).toBe('list 2 3 4 5 6 7 8 9 10 11');
  });

  it('reports changes while the server accepts no new watch, and moves when it does', async () => {
    const { runtime, first, requests, seen, timeOut, openRequests } = await start();
    (await timeOut()).fail();
    await first.report('2');
    expect(seen).toEqual(['list', '2']);
    await runtime.advance(200);
    await requests[2]!.accept();
    expect(openRequests()).toMatchObject([{ version: '2' }]);
  });

  it('stays if it reports a change that the next one would repeat, and can still move later', async () => {
    const { first, timeOut, openRequests } = await start();
    const next = await timeOut();
    await first.report('2');
    await next.accept();
    expect(openRequests()).toEqual([first]);
    await (await timeOut()).accept();
    expect(openRequests()).toMatchObject([{ version: '2' }]);
  });

  it('asks for only one new watch at a time', async () => {
    const { requests, timeOut } = await start();
    for (let count = 0; count < 5; count++) await timeOut();
    expect(requests).toHaveLength(2);
  });

  it.each(['before', 'after'])('reads all objects again if it is restarted %s the move', async (order) => {
    const { runtime, watch, requests, seen, timeOut, openRequests } = await start();
    const next = await timeOut();
    if (order === 'after') await next.accept();
    watch.restart();
    await runtime.advance(100);
    if (order === 'before') await next.accept();
    expect([seen, openRequests()]).toEqual([['list', 'list'], [requests[2]]]);
  });
});
