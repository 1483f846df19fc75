import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Connection, type SessionState } from '../../../../lib/stores/zookeeper/connection.js';
import { CLOSE_SESSION, getData, setData, type Request } from '../../../../lib/stores/zookeeper/requests.js';
import { RootNode } from '../../../../lib/stores/zookeeper/root-node.js';
import { Session } from '../../../../lib/stores/zookeeper/session.js';
import { toZooKeeperSettings } from '../../../../lib/stores/zookeeper/zookeeper.options.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

const TIMEOUT_MS = 8000;
const never = (): Promise<never> => new Promise(() => undefined);

/** Stands in for the servers, and for the connections to them. */
class Ensemble {
  readonly attempts: { readonly port: number; readonly limitMs: number; readonly requested: SessionState }[] = [];
  readonly requests: Request[] = [];
  readonly closeIfSilent = jest.fn();
  connection!: Partial<Connection>;
  /** A server without a quorum still answers reads for some time. */
  hasQuorum = true;
  isReachable = true;
  knowsSession = true;
  latencyMs = 0;
  #lastId = 0n;

  constructor(
    private readonly runtime: ManualRuntime,
    private readonly timeoutMs: number,
  ) {}

  readonly open: typeof Connection.open = async ({ port }, _tls, requested, limitMs) => {
    this.attempts.push({ port, limitMs, requested });
    if (!this.isReachable) throw new Error('ECONNREFUSED');
    const send = (request: Request): Promise<any> => this.#answer(request);
    this.connection = { send, close() {}, closeIfSilent: this.closeIfSilent, lastChange: 42n };
    const isNew = requested.id === 0n;
    const timeoutMs = isNew || this.knowsSession ? this.timeoutMs : 0;
    const state = { ...requested, id: isNew ? ++this.#lastId : requested.id, timeoutMs };
    return { connection: this.connection as Connection, state };
  };

  breakConnection(): Promise<void> {
    this.connection.onClosed!(new Error('the server closed the connection'));
    return this.runtime.advance(0);
  }

  async #answer(request: Request): Promise<unknown> {
    this.requests.push(request);
    if (request.isWrite && !this.hasQuorum) await never();
    if (this.latencyMs > 0) await new Promise<void>((resolve) => this.runtime.timers.start(resolve, this.latencyMs));
    return { changedAt: this.runtime.clock.wall() };
  }
}

/** `losses` gets the time of each lost session, in ms since the start. */
async function open({ holdsLocks = true, grantedTimeoutMs = TIMEOUT_MS } = {}) {
  const runtime = new ManualRuntime();
  const ensemble = new Ensemble(runtime, grantedTimeoutMs);
  jest.spyOn(Connection, 'open').mockImplementation(ensemble.open);
  const root = new RootNode('/locks', [], 'everybody');
  jest.spyOn(root, 'prepare').mockResolvedValue();
  const losses: number[] = [];
  const listener = {
    holdsLocks: () => holdsLocks,
    onNodeChanged: jest.fn(),
    onSessionLost: () => void losses.push(runtime.clock.monotonic()),
  };
  const settings = toZooKeeperSettings({
    endpoints: ['127.0.0.1:1', '127.0.0.1:2'],
    sessionTimeout: `${TIMEOUT_MS}ms`,
  });
  const session = new Session(root, settings, listener, runtime, () => undefined);
  await session.open();
  await runtime.advance(0);
  ensemble.requests.length = 0;
  return { runtime, ensemble, session, listener, losses };
}

afterEach(() => void jest.restoreAllMocks());

describe('A session of ZooKeeper', () => {
  it.each([
    ['writes while it has locks', true],
    ['reads while it has no locks', false],
  ])('stays open with eight requests per timeout, which are %s', async (_, holdsLocks) => {
    const { runtime, ensemble, losses } = await open({ holdsLocks });
    await runtime.advance(2 * TIMEOUT_MS);
    expect(ensemble.requests.map(({ isWrite }) => isWrite)).toEqual(Array(16).fill(holdsLocks));
    expect(losses).toEqual([]);
  });

  it.each([TIMEOUT_MS, 4000])('is lost after half of the granted timeout of %i ms without a quorum', async (ms) => {
    const { runtime, ensemble, session, losses } = await open({ grantedTimeoutMs: ms });
    ensemble.hasQuorum = false;
    await runtime.advance(ms);
    expect([losses, session.remainingMs]).toEqual([[ms / 2], 0]);
    expect(ensemble.requests).toContain(CLOSE_SESSION);
  });

  it('counts from the moment at which a write was sent, also between two checks', async () => {
    const { runtime, ensemble, session, losses } = await open();
    await runtime.advance(300);
    ensemble.latencyMs = 500;
    void session.request(setData('/locks', ''));
    ensemble.hasQuorum = false;
    await runtime.advance(TIMEOUT_MS);
    expect(losses).toEqual([300 + TIMEOUT_MS / 2]);
  });

  it('is extended neither by a read nor by a new connection', async () => {
    const { runtime, ensemble, session, losses } = await open();
    ensemble.hasQuorum = false;
    await runtime.advance(3000);
    await ensemble.breakConnection();
    await session.request(getData('/locks'));
    await runtime.advance(TIMEOUT_MS);
    expect(losses).toEqual([TIMEOUT_MS / 2]);
  });

  it('is lost in time while no server is reachable, and a new one begins afterwards', async () => {
    const { runtime, ensemble, session, losses } = await open();
    ensemble.isReachable = false;
    await ensemble.breakConnection();
    await runtime.advance(TIMEOUT_MS);
    ensemble.isReachable = true;
    await runtime.advance(1000);
    expect([losses, session.id]).toEqual([[TIMEOUT_MS / 2], 2n]);
  });

  it.each(['pause', 'skewWall'] as const)('has no time left after a long %s, before any timer runs', async (fault) => {
    const { runtime, session, losses } = await open();
    runtime[fault](TIMEOUT_MS);
    expect(session.remainingMs).toBe(0);
    await runtime.advance(TIMEOUT_MS / 8);
    expect(losses).toHaveLength(1);
  });

  it('is lost at once if the servers have ended it', async () => {
    const { ensemble, session, losses } = await open();
    ensemble.knowsSession = false;
    await ensemble.breakConnection();
    expect([losses, session.id]).toEqual([[0], 2n]);
  });

  it('rejects an answer that arrives after its loss', async () => {
    const { runtime, ensemble, session } = await open();
    ensemble.latencyMs = TIMEOUT_MS;
    const outcome = session.request(setData('/locks', '')).catch(String);
    await runtime.advance(TIMEOUT_MS);
    expect(await outcome).toContain('given up');
  });

  it('gives a silent server a quarter of the timeout, and continues on the next one within an eighth', async () => {
    const { ensemble, listener, losses } = await open();
    expect(ensemble.closeIfSilent).toHaveBeenLastCalledWith(TIMEOUT_MS / 4);
    await ensemble.breakConnection();
    const [first, next] = ensemble.attempts;
    expect(next!.port).not.toBe(first!.port);
    expect(next).toMatchObject({ limitMs: TIMEOUT_MS / 8, requested: { id: 1n, lastChange: 42n } });
    expect([listener.onNodeChanged.mock.calls, losses]).toEqual([[[]], []]);
  });

  it('pauses after three short connections, but never for longer than one check', async () => {
    const { runtime, ensemble, losses } = await open({ grantedTimeoutMs: 800 });
    for (let count = 1; count <= 10; count++) {
      await ensemble.breakConnection();
      expect(ensemble.attempts).toHaveLength(count < 3 ? count + 1 : count);
      await runtime.advance(100);
    }
    expect([ensemble.attempts.length, losses]).toEqual([11, []]);
  });

  it('leaves no timer and reports no loss when it is closed', async () => {
    const { runtime, ensemble, session, losses } = await open();
    await session.close();
    expect([ensemble.requests, runtime.pendingTimers, losses]).toEqual([[CLOSE_SESSION], 0, []]);
  });
});
