import { describe, expect, it } from '@jest/globals';
import type { NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import {
  CLIENT_CLOSED,
  toNodeFailure,
  CONNECTION_LOST,
  mayBeRefusedAsRepeated,
  reasonOf,
} from '../../../../../lib/stores/redis/node/node-errors.js';

const SCRIPT_OF_REDIS_6 = 'ERR Error running script (call to f_0b0c): @user_script:1: @user_script: 1: -';

describe('Errors of a node', () => {
  it.each([
    'NOAUTH Authentication required.',
    'not connected (WRONGPASS invalid username-password pair or user is disabled.)',
    "NOPERM this user has no permissions to run the 'evalsha' command",
    "OOM command not allowed when used memory > 'maxmemory'.",
    'MISCONF Redis is configured to save RDB snapshots, but it is currently not able to persist on disk.',
    "ERR unknown command 'EVALSHA'",
    "not connected (Hostname/IP does not match certificate's altnames: IP: 127.0.0.1 is not in the cert's list: )",
    'not connected (self-signed certificate in certificate chain)',
    CLIENT_CLOSED,
  ])('marks an error as permanent: %s', (message) => {
    expect(toNodeFailure('a', message)).toEqual({ node: 'a', reason: message, permanent: true });
  });

  it.each([
    "READONLY You can't write against a read only replica.",
    'not connected (LOADING Redis is loading the dataset in memory)',
    'BUSY Redis is busy running a script.',
    'CLUSTERDOWN The cluster is down',
    'NOREPLICAS Not enough good replicas to write.',
    'MASTERDOWN Link with MASTER is down',
    'not connected (ERR max number of clients reached)',
    'not connected (connect ECONNREFUSED 127.0.0.1:6379)',
    'no answer within 50 ms',
    'not answering',
    CONNECTION_LOST,
  ])('marks no temporary error as permanent: %s', (message) => {
    expect(toNodeFailure('a', message)).toEqual({ node: 'a', reason: message });
  });

  it.each([
    [`${SCRIPT_OF_REDIS_6}READONLY You can't write against a read only replica.`, "READONLY You can't write"],
    [`${SCRIPT_OF_REDIS_6}OOM command not allowed`, 'OOM command not allowed'],
    ['Too many Cluster redirections. Last error: ReplyError: CLUSTERDOWN The cluster is down', 'CLUSTERDOWN The'],
    ['ERR Error running script without a word of a command', 'ERR Error running script'],
  ])('removes the text before the error of the server: %s', (message, begins) => {
    expect(reasonOf(new Error(message)).startsWith(begins)).toBe(true);
  });

  it('removes the password that a server repeats when it does not know AUTH', () => {
    const message = "ERR unknown command 'AUTH', with args beginning with: 'locker' 'hidden' ";
    expect(reasonOf(new Error(message))).toBe("ERR unknown command 'AUTH'");
  });
});

describe('A refusal', () => {
  it('can mean that the client has sent a release or a transfer twice', () => {
    const canBeRepeated = (verb: NodeVerb): boolean =>
      mayBeRefusedAsRepeated({ verb, key: 'a', owner: 'x', ttlMs: 0, minToken: 0 }, { status: 'no', token: 0 });
    expect((['release', 'transfer', 'renew'] as const).filter(canBeRepeated)).toEqual(['release', 'transfer']);
  });
});
