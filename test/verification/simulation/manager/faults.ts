import type { Server } from '../network-link.js';
import type { Prng } from '../prng.js';
import type { Timeline } from '../timeline.js';
import type { ModelNode } from '../tokens/model-node.js';
import { ForgetfulNode } from './forgetful-redis.js';
import type { Instance } from './instance.js';

export interface SimulatedNode {
  readonly node: ModelNode;
  readonly server: Server;
}

interface FaultTargets {
  readonly timeline: Timeline;
  readonly prng: Prng;
  readonly nodes: readonly SimulatedNode[];
  /** The running instances. A new instance replaces one that dies. */
  readonly instances: Instance[];
  readonly startInstance: () => Instance;
  /** Called after nodes have lost their data. */
  readonly onDataLoss: () => void;
  readonly trace: (event: string) => void;
}

interface FaultSettings {
  /** Whether nodes can restart without data. */
  readonly dataLoss: boolean;
  /**
   * `true`: wall clocks are set at any time. `false`: machines are suspended. Both together are not covered by the guarantees, because after a suspension only the wall clock shows the lost
   * time. Always `false` with data loss, because tokens then depend on wall clocks.
   */
  readonly setsWallClocks: boolean;
  readonly maxDurationMs: number;
  readonly ttlMs: number;
  readonly maxIntervalMs: number;
  /** Some runs repeat a single kind of fault. */
  readonly kinds: readonly FaultKind[];
}

const WEEKS_MS = 2e9;
/** Kinds that are listed twice are twice as likely. */
export const FAULT_KINDS = [
  'all nodes',
  'one node',
  'one node',
  'pause',
  'pause',
  'network',
  'network',
  'death',
  'clock',
  'suspension',
  'pause during renewal',
  'pause during renewal',
] as const;

/** For one Redis with the default quarantine. No instance dies, because its successor could ask first after a loss. */
export const FORGETTING_KINDS = [...FAULT_KINDS.filter((kind) => kind !== 'death'), 'flush', 'old data'] as const;

export type FaultKind = (typeof FAULT_KINDS | typeof FORGETTING_KINDS)[number];

/** Causes random faults at random times. */
export class Faults {
  #isStopped = false;

  constructor(
    private readonly targets: FaultTargets,
    private readonly settings: FaultSettings,
  ) {
    this.#scheduleNext();
  }

  /** Starts no new faults. Present faults end as planned. */
  stop(): void {
    this.#isStopped = true;
  }

  #scheduleNext(): void {
    const { timeline, prng } = this.targets;
    timeline.schedule(prng.between(10, this.settings.maxIntervalMs), () => {
      if (this.#isStopped) return;
      this.#start();
      this.#scheduleNext();
    });
  }

  #start(): void {
    const { prng, nodes, instances, trace } = this.targets;
    const instance = prng.pick(instances);
    const { process } = instance;
    const durationMs = prng.fraction() ** 2 * this.settings.maxDurationMs;
    switch (prng.pick(this.settings.kinds)) {
      case 'all nodes':
        return this.#failNodes(nodes, durationMs);
      case 'one node':
        return this.#failNodes([prng.pick(nodes)], durationMs);
      case 'flush':
        trace('n0 is flushed');
        nodes[0]!.node.forgetAll();
        return this.targets.onDataLoss();
      case 'old data':
        return this.#goBackToPresentData(durationMs);
      case 'pause':
        trace(`${process.name} is paused for ${durationMs.toFixed(1)} ms`);
        return process.pause(durationMs);
      case 'suspension':
        if (this.settings.setsWallClocks) return;
        trace(`the machine of ${process.name} is suspended for ${durationMs.toFixed(1)} ms`);
        return process.suspend(durationMs);
      case 'pause during renewal':
        return this.#pauseDuringRenewal(instance, prng.between(0.5, 2) * this.settings.ttlMs);
      case 'network':
        return this.#failNetwork(instance, durationMs);
      case 'death':
        return this.#kill(instance, durationMs);
      case 'clock':
        if (!this.settings.setsWallClocks) return;
        process.skewMs = prng.between(-1, 1) * prng.pick([0, 50, WEEKS_MS]);
        return trace(`the wall clock of ${process.name} is set, and is off by ${process.skewMs.toFixed(0)} ms`);
    }
  }

  /** Pauses the process right after it sends a renewal, and delays the renewal for about as long. */
  #pauseDuringRenewal({ process, connections }: Instance, durationMs: number): void {
    const { prng, timeline, trace } = this.targets;
    const delayMs = prng.between(0.6, 1) * durationMs;
    let isPaused = false;
    for (const connection of connections) {
      connection.onNextRenewal = () => {
        if (!isPaused) {
          trace(
            `${process.name} is paused for ${durationMs.toFixed(1)} ms, its renewal is delayed by ${delayMs.toFixed(1)} ms`,
          );
          timeline.schedule(0, () => process.pause(durationMs));
        }
        isPaused = true;
        return delayMs;
      };
    }
  }

  /** A restart from a snapshot, or the promotion of a replica that lags. */
  #goBackToPresentData(durationMs: number): void {
    const { prng, nodes, timeline } = this.targets;
    const restore = nodes[0]!.node.snapshot();
    timeline.schedule(prng.between(0, this.settings.ttlMs), () => this.#failNodes(nodes, durationMs, restore));
  }

  #failNodes(failed: readonly SimulatedNode[], durationMs: number, restore?: () => void): void {
    const { prng, nodes, instances, timeline, trace, onDataLoss } = this.targets;
    const fault = restore ? 'down' : prng.pick(['frozen', 'down'] as const);
    const losesData = restore !== undefined || (this.settings.dataLoss && fault === 'down' && prng.chance(0.6));
    const names = failed.map((each) => `n${nodes.indexOf(each)}`).join('+');
    trace(`${names} ${fault} for ${durationMs.toFixed(1)} ms${losesData ? ', with data loss' : ''}`);
    const connections = failed.flatMap((each) =>
      instances.map((instance) => instance.connections[nodes.indexOf(each)]!),
    );
    for (const { server, node } of failed) {
      server[fault] = true;
      if (fault === 'down') node.disconnect();
    }
    if (fault === 'down') for (const connection of connections) connection.disconnected();
    timeline.schedule(durationMs, () => {
      trace(`${names} works again`);
      for (const { server, node } of failed) {
        server[fault] = false;
        if (restore) restore();
        else if (losesData) node.forgetAll();
        if (fault === 'down' && node instanceof ForgetfulNode) node.replaceProcess();
        if (fault === 'down') server.restarts = (server.restarts ?? 0) + 1;
      }
      if (losesData) onDataLoss();
      if (fault === 'down') for (const connection of connections) connection.reconnected();
    });
  }

  #failNetwork({ process, connections }: Instance, durationMs: number): void {
    const { prng, timeline, trace } = this.targets;
    const connection = prng.pick(connections);
    const state = prng.pick(['disconnected', 'dropping'] as const);
    trace(`the link from ${process.name} to ${connection.name} is ${state} for ${durationMs.toFixed(1)} ms`);
    connection.link.state = state;
    if (state === 'disconnected') connection.disconnected();
    timeline.schedule(durationMs, () => {
      connection.link.state = 'up';
      connection.reconnected();
    });
  }

  #kill(instance: Instance, restartAfterMs: number): void {
    const { instances, timeline, trace, startInstance } = this.targets;
    trace(`${instance.process.name} dies`);
    instance.process.alive = false;
    timeline.schedule(restartAfterMs, () => {
      const index = instances.indexOf(instance);
      if (!this.#isStopped && index >= 0) instances[index] = startInstance();
    });
  }
}
