import { describe, expect, it } from '@jest/globals';
import type { NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import { classify, mayBeRefusedAsRepeated } from '../../../../../lib/stores/redis/node/node-errors.js';

const SCRIPT_OF_REDIS_6 = 'ERR Error running script (call to f_0b0c): @user_script:1: @user_script: 1: -';

describe('Errors of a node', () => {
  it.each([
    [`${SCRIPT_OF_REDIS_6}READONLY You can't write against a read only replica.`, "READONLY You can't write"],
    [`${SCRIPT_OF_REDIS_6}OOM command not allowed`, 'OOM command not allowed'],
    ['Too many Cluster redirections. Last error: ReplyError: CLUSTERDOWN The cluster is down', 'CLUSTERDOWN The'],
    ['ERR Error running script without a word of a command', 'ERR Error running script'],
  ])('removes the text before the error of the server: %s', (message, begins) => {
    expect(classify(new Error(message)).reason.startsWith(begins)).toBe(true);
  });

  it('removes the password that a server repeats when it does not know AUTH', () => {
    const message = "ERR unknown command 'AUTH', with args beginning with: 'locker' 'hidden' ";
    expect(classify(new Error(message)).reason).toBe("ERR unknown command 'AUTH'");
  });
});

describe('A refusal', () => {
  it('can mean that the client has sent a release or a transfer twice', () => {
    const canBeRepeated = (verb: NodeVerb): boolean =>
      mayBeRefusedAsRepeated({ verb, key: 'a', owner: 'x', ttlMs: 0, minToken: 0 }, { status: 'no', token: 0 });
    expect((['release', 'transfer', 'renew'] as const).filter(canBeRepeated)).toEqual(['release', 'transfer']);
  });
});
