import { describe, expect, it } from '@jest/globals';
import { PGlite } from '@electric-sql/pglite';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  claimFence,
  fencingSchemaSql,
  LockManager,
  MemoryStore,
  StaleTokenError,
  type LockStore,
} from 'nestjs-fenced-lock';
import { systemRuntime } from '../../../lib/common/runtime.js';
import type { NodeReply, NodeRequest } from '../../../lib/stores/redis/node/lock-node.js';
import { RedlockStore } from '../../../lib/stores/redis/redlock.store.js';
import { promisedNode } from '../../unit/stores/redis/promised.js';
import { toLockSettings } from '../../../lib/locks/lock.options.js';
import { root } from './compiler.js';
import { codeBlocks } from './markdown.js';

const page = readFileSync(join(root, 'docs/how-it-works.md'), 'utf8');
const [threeNodes = '', lateWrite = '', scheduledJob = ''] = codeBlocks(page, 'mermaid').map(({ code }) => code);

/** The messages of a diagram in order, such as `A->>B: acquire`. */
const messages = (diagram: string): string[] =>
  [...diagram.matchAll(/^ *(\w+--?>>\w+: .*)$/gm)].map(([, line]) => line!);

describe('The diagrams of docs/how-it-works.md', () => {
  it('show the messages of an acquire on three nodes, of which one hangs', async () => {
    const sent: string[] = [];
    const nodes = ['A', 'B', 'C'].map((name) =>
      promisedNode(name, async ({ verb, minToken }: NodeRequest): Promise<NodeReply> => {
        sent.push(`I->>${name}: ${verb === 'raiseFence' ? `raise the token to ${minToken}` : verb}`);
        const [, token] = new RegExp(`${name}-->>I: granted, token (\\d+)`).exec(threeNodes) ?? [];
        if (token === undefined) return new Promise(() => undefined);
        await Promise.resolve();
        sent.push(`${name}-->>I: ${verb === 'raiseFence' ? 'done' : `granted, token ${token}`}`);
        return { status: 'yes', token: Number(token) };
      }),
    );
    const settings = { nodeTimeoutMs: 1000, quarantineMs: 0, log: () => undefined };
    const result = await new RedlockStore(nodes, settings, systemRuntime).acquire('report', 'owner', 30_000);
    expect(sent).toEqual(messages(threeNodes));
    expect(threeNodes).toContain(`holds the lock with token ${result.acquired ? result.fencingToken : 'none'}`);
  });

  it('show which claims a database accepts', async () => {
    const database = await PGlite.create();
    await database.exec(fencingSchemaSql());
    const claims = [...lateWrite.matchAll(/(\w)->>D: claim with token (\d+).*\n *D-->>\1: (\w+)/g)];
    const answers: string[] = [];
    for (const [, , token] of claims) {
      const claim = database.transaction((tx) => claimFence(tx, { resource: 'invoice:5', token: Number(token) }));
      answers.push(
        await claim.then(
          () => 'committed',
          (error) => (error instanceof StaleTokenError ? 'refused' : String(error)),
        ),
      );
    }
    await database.close();
    expect(answers).toEqual(['committed', 'refused']);
    expect(claims.map(([, , , answer]) => answer)).toEqual(answers);
  });

  it('show the requests of three instances that run a scheduled job', async () => {
    const memory = new MemoryStore();
    const sent: string[] = [];
    const instance = (name: string): LockManager => {
      const ask = async <T>(
        question: string,
        answer: Promise<T>,
        describeAnswer?: (answer: T) => string,
      ): Promise<T> => {
        sent.push(`${name}->>S: ${question}`);
        const result = await answer;
        if (describeAnswer) sent.push(`S-->>${name}: ${describeAnswer(result)}`);
        return result;
      };
      const store: LockStore = {
        acquire: (key, owner, ttlMs) =>
          ask(`acquire ${key}`, memory.acquire(key, owner, ttlMs), ({ acquired }) => (acquired ? 'granted' : 'busy')),
        renew: (key, owner, ttlMs) => memory.renew(key, owner, ttlMs),
        release: (key, owner) => ask('release', memory.release(key, owner)),
        isDone: (key, work) => ask(`is ${work} done?`, memory.isDone(key, work), (isDone) => (isDone ? 'yes' : 'no')),
        markDone: (key, owner, work, forMs) => ask(`${work} is done`, memory.markDone(key, owner, work, forMs)),
      };
      return new LockManager(store);
    };
    const run = (name: string, job: () => Promise<unknown>): Promise<unknown> =>
      instance(name).withSettings(
        ['job:billing'],
        { ...toLockSettings({ once: 'the run of 12:00' }), usesFirstKeyOnly: true },
        job,
      );
    await run('A', () => expect(run('B', () => Promise.resolve())).rejects.toThrow('job:billing'));
    await run('C', () => Promise.reject(new Error('ran twice')));
    // Each instance also asks right before it acquires the key. The diagram leaves that out.
    const isRightBeforeAcquire = (_line: string, index: number): boolean =>
      sent.slice(index + 1, index + 3).some((line) => line.includes('->>S: acquire'));
    expect(sent.filter((line, index) => !isRightBeforeAcquire(line, index))).toEqual(messages(scheduledJob));
  });
});
