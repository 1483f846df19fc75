import { openServerQueue } from './contenders/bare-handoff.js';
import { openBareRedis, openBareScripts } from './contenders/bare-redis.js';
import { CALLBACK_PEERS } from './contenders/callback-peers.js';
import type { Contender } from './contenders/contender.js';
import {
  openAcquire,
  openDecorated,
  openDecoratedOnce,
  openOnPostgres,
  openOtherBuild,
  openReusing,
  openWithFallback,
} from './contenders/fenced-lock.js';
import { INSTANT_OTHER, INSTANT_OWN, INSTANT_PLAIN } from './contenders/instant-socket.js';
import { withMark } from './contenders/marking.js';
import { MAIN_PEERS, PEERS } from './contenders/peers.js';
import { REFUSING_PEERS } from './contenders/refusing.js';

/** The baseline of most scenarios. */
export const BARE_REDIS: Contender = { id: 'bare Redis', open: openBareRedis };

export const BARE_SCRIPTS: Contender = { id: 'bare scripts', open: openBareScripts };

export const FENCED_LOCK: Contender = { id: 'fenced-lock', open: openAcquire };

export const DECORATED: Contender = { id: 'fenced-lock: @WithLock', open: openDecorated };

export const OTHER_BUILD: Contender = { id: 'other build', open: openOtherBuild };

/** Its only URL is that of the database. */
export const ON_POSTGRES: Contender = { id: 'fenced-lock: PostgreSQL', open: openOnPostgres };

/** Its first URL is that of the database. */
export const WITH_FALLBACK: Contender = { id: 'fenced-lock: fallback', open: openWithFallback };

/** Their `lock` rejects at once if the key is busy, with an error that Nest answers with status 409. */
export const REFUSING_CONTENDERS: readonly Contender[] = [BARE_REDIS, DECORATED, ...REFUSING_PEERS];

/** Their `lock` skips the work if it has been completed for this key. */
export const ONCE_CONTENDERS: readonly Contender[] = [
  withMark(BARE_REDIS),
  { id: 'fenced-lock: once', open: openDecoratedOnce },
  ...REFUSING_PEERS.map(withMark),
];

const FAST_POLL_MS = 5;
const FAST_POLLING_PEERS = MAIN_PEERS.map((peer) => withPolling(peer, FAST_POLL_MS));

/** This package, and others that poll at their default interval. */
export const POLLING_CONTENDERS: readonly Contender[] = [
  FENCED_LOCK,
  ...MAIN_PEERS.map((peer) => withPolling(peer, 'default')),
];

/** The first one is the baseline. The scenario itself checks that the contenders exclude. */
export const HANDOFF_CONTENDERS: readonly Contender[] = [
  { id: 'server queue', open: openServerQueue },
  ...POLLING_CONTENDERS,
  ...FAST_POLLING_PEERS,
];

export const CACHE_CONTENDERS: readonly Contender[] = [
  { id: 'fenced-lock: reuse', open: openReusing },
  ...POLLING_CONTENDERS,
  ...FAST_POLLING_PEERS,
];

function withPolling(peer: Contender, pollMs: number | 'default'): Contender {
  const label = pollMs === 'default' ? '' : `, every ${pollMs} ms`;
  return {
    ...peer,
    id: `${peer.id}, ${pollMs}`,
    skipsExclusionCheck: true,
    peerName: `${peer.peerName}${label}`,
    async open(options) {
      const client = await peer.open({ ...options, pollMs });
      return { ...client, name: `${client.name}${label}` };
    },
  };
}

/** Finds a contender in a worker process, which receives only ids. */
export function findContender(id: string): Contender {
  const all = [
    BARE_REDIS,
    BARE_SCRIPTS,
    FENCED_LOCK,
    DECORATED,
    OTHER_BUILD,
    ON_POSTGRES,
    INSTANT_PLAIN,
    ...INSTANT_OWN,
    ...INSTANT_OTHER,
    WITH_FALLBACK,
    ...PEERS,
    ...CALLBACK_PEERS,
    ...REFUSING_PEERS,
    ...ONCE_CONTENDERS,
    ...HANDOFF_CONTENDERS,
    ...CACHE_CONTENDERS,
  ];
  const contender = all.find((candidate) => candidate.id === id);
  if (!contender) throw new Error(`there is no contender with the id ${id}`);
  return contender;
}
