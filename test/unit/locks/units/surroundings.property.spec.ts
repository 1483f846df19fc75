import { expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { pause } from '../../../../lib/common/promises.js';
import { readTransaction } from '../../../../lib/fencing/observed-transactions.js';
import { runInUnit } from '../../../../lib/locks/units/unit.js';
import { HandlerUnit } from '../../../../lib/nest/calls/handler-unit.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';
import { provided } from '../../../support/locks/provided-transaction.js';

type Step =
  | { kind: 'deposit'; passesTransaction: boolean; isReentrant: boolean; event?: Step[] | undefined }
  | { kind: 'email' }
  | { kind: 'lock'; steps: Step[] }
  | { kind: 'transaction'; isGuarded: boolean; commits: boolean; steps: Step[] }
  | { kind: 'emit' | 'emitAsync'; steps: Step[] };

const { steps: anySteps } = fc.letrec<{ steps: Step[]; step: Step; leaf: Step }>((tie) => ({
  steps: fc.array(tie('step'), { minLength: 1, maxLength: 3 }),
  leaf: fc.oneof(
    fc.record({ kind: fc.constant('deposit'), passesTransaction: fc.boolean(), isReentrant: fc.boolean() }),
    fc.record({ kind: fc.constant('email') }),
  ),
  step: fc.oneof(
    { maxDepth: 4 },
    tie('leaf'),
    tie('leaf'),
    fc.record({
      kind: fc.constant('deposit'),
      passesTransaction: fc.boolean(),
      isReentrant: fc.boolean(),
      event: tie('steps'),
    }),
    fc.record({ kind: fc.constant('lock'), steps: tie('steps') }),
    fc.record({
      kind: fc.constant('transaction'),
      isGuarded: fc.boolean(),
      commits: fc.boolean(),
      steps: tie('steps'),
    }),
    fc.record({ kind: fc.constantFrom('emit', 'emitAsync'), steps: tie('steps') }),
  ),
}));

/** The model of a database under `READ COMMITTED`, with one wallet. */
class Database {
  balance = 0;
  /** The names of the deposits that were committed, and of the emails that were sent. */
  readonly saved = new Set<string>();
}

class Transaction extends FakeTransaction {
  balance: number | undefined;
  readonly deposits: string[] = [];

  constructor(private readonly database: Database) {
    super();
  }

  override commit(): Promise<void> {
    this.database.balance = this.balance ?? this.database.balance;
    for (const name of this.deposits) this.database.saved.add(name);
    return super.commit();
  }
}

function start() {
  const { locks, runtime, warnings } = manualLocks();
  const database = new Database();
  const calls: { key: string; name: string; hasOnce: boolean }[] = [];
  const listeners: { readonly outcome: unknown }[] = [];
  let outerLocks = 0;

  function callLocked(
    key: string,
    options: WithLockDecoratorOptions,
    tx: unknown,
    work: (name: string) => Promise<void>,
  ) {
    const name = `${key} ${calls.length}`;
    const once = options.reentrant ? {} : { once: name, rememberFor: '1d' };
    calls.push({ key, name, hasOnce: !options.reentrant });
    class Service {
      @WithLock(key, { wait: '1h', ...options, ...once })
      async run(_tx: unknown): Promise<void> {
        await work(name);
      }
    }
    return withLocks(new Service(), locks).run(tx);
  }

  /** A listener of `emit` gets no transaction, because it could outlast that. */
  function emit(steps: Step[]): void {
    listeners.push(watch(new HandlerUnit([{}]).run(() => play(steps, undefined))));
  }

  async function deposit(name: string, tx: Transaction | undefined, event: Step[] | undefined): Promise<void> {
    await tx?.query('SELECT balance FROM wallet');
    const balance = tx?.balance ?? database.balance;
    if (event) emit(event);
    await pause(runtime, 3);
    await tx?.query('UPDATE wallet SET balance = $1');
    (tx ?? database).balance = balance + 1;
    if (tx) tx.deposits.push(name);
    else database.saved.add(name);
  }

  async function runTransaction(step: Step & { kind: 'transaction' }): Promise<void> {
    const tx = new Transaction(database);
    const work = async (): Promise<void> => {
      await play(step.steps, tx);
      await pause(runtime, 5);
      if (!step.commits) throw new RangeError('Roll back.');
    };
    const guarded = () => runInUnit({ isOpen: true, keeper: readTransaction(tx) }, work);
    await provided(tx, step.isGuarded ? guarded : work).catch((error: unknown) => {
      if (!(error instanceof RangeError)) throw error;
    });
  }

  /** One transaction either passes itself to all its deposits, or to none, as the manual asks. */
  const passes = new WeakMap<Transaction, boolean>();

  async function play(steps: Step[], tx: Transaction | undefined): Promise<void> {
    for (const step of steps) {
      if (step.kind === 'deposit') {
        const given = tx && passes.getOrInsert(tx, step.passesTransaction) ? tx : undefined;
        await callLocked('wallet', { reentrant: step.isReentrant }, given, (name) => deposit(name, tx, step.event));
      } else if (step.kind === 'email') {
        // A guarded transaction would keep the marker of an email that it awaits.
        const send = () => callLocked('email', {}, undefined, async (name) => void database.saved.add(name));
        listeners.push(watch(new HandlerUnit([{}]).run(send)));
      } else if (step.kind === 'lock') {
        await locks.withLock(`order ${++outerLocks}`, () => play(step.steps, tx));
      } else if (step.kind === 'transaction') {
        // A second transaction would wait for the rows of the one that awaits it.
        await (tx ? play(step.steps, tx) : runTransaction(step));
      } else if (step.kind === 'emit') {
        emit(step.steps);
      } else {
        await new HandlerUnit([{ tx }], { isDetached: false }).run(() => play(step.steps, tx));
      }
    }
  }
  return { locks, runtime, warnings, database, calls, listeners, play };
}

it('Locks, transactions and listeners in any nesting lose no deposit, and mark exactly the saved work', async () => {
  const property = fc.asyncProperty(fc.array(anySteps, { minLength: 1, maxLength: 3 }), async (requests) => {
    const { locks, runtime, warnings, database, calls, listeners, play } = start();
    const running = requests.map((steps) => watch(play(steps, undefined)));
    await runtime.advance(20_000);

    expect([...running, ...listeners].filter(({ outcome }) => !('value' in Object(outcome)))).toEqual([]);
    expect(database.balance).toBe([...database.saved].filter((name) => name.startsWith('wallet')).length);
    for (const { key, name } of calls.filter(({ hasOnce }) => hasOnce))
      expect([name, await locks.isDone(key, name)]).toEqual([name, database.saved.has(name)]);
    expect([(await locks.list()).locks, warnings]).toEqual([[], []]);
  });
  await fc.assert(property, { seed: 1, numRuns: 150 });
});
