import { FailureError, type Failure } from '../../../../lib/common/failure.js';
import { DataWitness } from '../../../../lib/stores/redis/node/data-witness.js';
import type { NodeReply, NodeRequest } from '../../../../lib/stores/redis/node/lock-node.js';
import { QuarantineLog } from '../../../../lib/stores/redis/node/quarantine-log.js';
import type { RedisClient } from '../../../../lib/stores/redis/redis-client.js';
import type { NetworkLink } from '../network-link.js';
import type { SimulatedProcess } from '../simulated-process.js';
import { ModelNode, type ModelSettings } from '../tokens/model-node.js';
import { NodeConnection } from './node-connection.js';

interface Origin {
  readonly dataSince: number;
  readonly run: string;
  readonly runSince: number;
}

/** One Redis with the default quarantine: the effects of the scripts in quarantine-lua.ts, in memory. */
export class ForgetfulNode extends ModelNode {
  readonly quarantineMs: number;
  #marker: number | undefined;
  #origin: Origin | undefined;
  #processes = 1;

  constructor(settings: ModelSettings, clock: () => number) {
    super({ ...settings, quarantineMs: 0 }, clock);
    this.quarantineMs = settings.quarantineMs;
  }

  /** Another server process has the data from now on, as after a restart or a promotion. */
  replaceProcess(): void {
    this.#processes++;
  }

  override forgetAll(): void {
    super.forgetAll();
    this.#marker = this.#origin = undefined;
  }

  override snapshot(): () => void {
    const [restore, marker, origin] = [super.snapshot(), this.#marker, this.#origin];
    return () => {
      restore();
      [this.#marker, this.#origin] = [marker, origin];
    };
  }

  serveWithMarker(request: NodeRequest, known: string): NodeReply {
    const { verb, key, work = '' } = request;
    const asksForData = verb === 'acquire' || verb === 'queue' || (verb === 'isDone' && !this.isDone(key, work));
    const remainingMs = asksForData && !this.refuseAsMarked(request) ? this.#remainingQuarantine(known) : 0;
    if (remainingMs <= 0) return this.serve(request);
    const owner = verb === 'isDone' ? undefined : this.holder(key);
    if (owner === undefined) return { status: 'quarantined', remainingMs };
    return { status: 'no', token: 0, holder: { owner, remainingMs: this.remaining(key) } };
  }

  compareOrigin(known: string): string[] {
    const now = this.clock();
    const run = String(this.#processes);
    let marker = this.#marker ?? -now;
    const dataSince = this.#origin?.dataSince ?? Math.abs(marker);
    let runSince = this.#origin?.run === run ? this.#origin.runSince : now;
    let isReplaced = false;
    if (known !== '') {
      const [knownData, knownRun, knownRunSince] = known.split(' ');
      isReplaced = run !== knownRun || runSince > Number(knownRunSince);
      if (isReplaced && runSince <= Number(knownRunSince)) runSince = now;
      if (dataSince > Number(knownData)) marker = Math.max(marker, dataSince);
      if (dataSince < Number(knownData) || isReplaced) marker = Math.max(marker, runSince);
    }
    [this.#marker, this.#origin] = [marker, { dataSince, run, runSince }];
    return [String(marker), `${dataSince} ${run} ${runSince}`, String(now), String(isReplaced), 'false'];
  }

  #remainingQuarantine(known: string): number {
    const marker = this.#marker;
    if (marker !== undefined && marker >= 0) return marker + this.quarantineMs - this.clock();
    if (known === '' || known === String(marker)) return 0;
    this.#marker = marker === undefined ? this.clock() : -marker;
    return Math.max(1, this.#marker + this.quarantineMs - this.clock());
  }
}

/** Hides its run id, so that only a loss of all data shows. */
export class AnonymousNode extends ForgetfulNode {
  override replaceProcess(): void {
    // Instances can't tell the new process from the old one.
  }
}

/** Uses the production `DataWitness` as `RedisNode` does. */
export class WitnessConnection extends NodeConnection {
  readonly #witness: DataWitness;
  readonly #openComparisons = new Set<(error: Error) => void>();
  #awaitsComparison = false;
  /** The link can reorder replies. On a real connection, those of these requests arrive before that of the comparison. */
  readonly #servedEarly = new WeakSet<NodeRequest>();

  constructor(
    name: string,
    private readonly redis: ForgetfulNode,
    link: NetworkLink,
    process: SimulatedProcess,
  ) {
    super(name, redis, link, process);
    // The instance must know the server before the first fault.
    let answersAtOnce = true;
    const compare = (known: string): Promise<unknown> =>
      new Promise((resolve, reject) => {
        if (answersAtOnce) return resolve(redis.compareOrigin(known));
        this.#openComparisons.add(reject);
        this.#awaitsComparison = true;
        link.send(() => {
          this.#awaitsComparison = false;
          return redis.compareOrigin(known);
        }, resolve);
      });
    const client = {
      get status() {
        return link.isDisconnected ? 'reconnecting' : 'ready';
      },
      eval: (_script: string, _keyCount: number, _marker: string, _origin: string, known: string) => compare(known),
    };
    const { clock } = process;
    const rules = { trustsNewServer: true, readOnly: false, waitsForReplicas: false, quarantineMs: redis.quarantineMs };
    this.#witness = new DataWitness(
      client as unknown as RedisClient,
      { ...rules, name, root: 'lock:', clock, log: new QuarantineLog(1, clock, () => undefined) },
      {
        hasFallback: () => false,
        fallbackNoticesRestart: () => false,
        hasMetOutage: () => false,
        serverDemoted: () => undefined,
        shardsFound: () => undefined,
        pauseEnded: () => undefined,
        writeBack: async () => undefined,
      },
      // Without a roll call, its timer only logs the end of a pause.
      { start: () => () => undefined },
    );
    this.#witness.connected();
    answersAtOnce = false;
  }

  override disconnected(): void {
    super.disconnected();
    this.process.run(() => {
      for (const fail of this.#openComparisons) fail(new FailureError({ reason: 'connection lost' }));
      this.#openComparisons.clear();
    });
  }

  protected override connectionReady(): void {
    this.#witness.connected();
  }

  protected override prepare(request: NodeRequest): () => NodeReply {
    const { marker } = this.#witness;
    this.#witness.beforeRequest(request);
    return () => {
      if (this.#awaitsComparison) this.#servedEarly.add(request);
      return this.redis.serveWithMarker(request, marker);
    };
  }

  protected override screen(
    request: NodeRequest,
    reply: NodeReply,
    deliver: (reply: NodeReply | Failure) => void,
    isEarly = this.#servedEarly.has(request),
  ): void {
    const witness = this.#witness;
    if (witness.pending) return void witness.pending.then(() => this.screen(request, reply, deliver, true));
    witness.replyArrived(request, reply);
    deliver(witness.screen(request, reply, { isEarly, stamp: undefined }));
  }
}
