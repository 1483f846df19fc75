import { nextTick } from '../../common/runtime.js';
import { scopesOf, type LockScope } from './lock-scope.js';
import type { Runner } from './runners.js';

const MOST_FRAMES = 400;
const COMBINATOR = 'combinator';

/** The method of `LockCall` that awaits the work of each scope. No application would choose this name. */
const SCOPE_RUNNER = 'runInLockScope';

/** With `alone`, a call doesn't count if it awaits further promises too, as through `Promise.all`. */
type Awaiting = 'anyhow' | 'alone';

/** Returns whether the work of an outer scope is known to await the calling code. False proves nothing. */
export async function isAwaitedBy(outer: LockScope, how?: Awaiting): Promise<boolean> {
  const awaitingCalls = await countAwaitingCalls(SCOPE_RUNNER, how);
  const depth = scopesOf().indexOf(outer) + 1;
  return depth > 0 && awaitingCalls >= depth;
}

/** Resolves with a function that says whether a `Runner` awaits the calling code. */
export async function findAwaitingRunners(): Promise<(runner: Runner) => boolean> {
  const frames = new Set(await readAwaitingFrames());
  return ({ name }) => frames.has(`${name} ()`);
}

/**
 * Counts the calls of an async function that are known to await the calling code. Units can't tell, because work
 * can start a call without awaiting it. An async stack trace can: it lists the functions that await a call. It ends at
 * callbacks and Observables, so 0 proves nothing.
 */
export async function countAwaitingCalls(functionName: string, how: Awaiting = 'anyhow'): Promise<number> {
  const frames = await readAwaitingFrames();
  if (how === 'alone' && frames.includes(COMBINATOR)) frames.length = frames.indexOf(COMBINATOR);
  return frames.filter((frame) => frame.includes(`${functionName} (`)).length;
}

async function readAwaitingFrames(): Promise<string[]> {
  // The callers start to await only after this function has returned its promise.
  await Promise.resolve();
  await new Promise<void>((resolve) => nextTick(resolve));
  return readStackFrames();
}

/** Bypasses the formatter of the application, because source maps give the frames of minified code other names. */
function readStackFrames(): string[] {
  const { stackTraceLimit } = Error;
  const formatter: unknown = Reflect.get(Error, 'prepareStackTrace');
  // Unlike an assignment, this does not throw if the application has frozen `Error`.
  Reflect.set(Error, 'stackTraceLimit', MOST_FRAMES);
  Reflect.set(Error, 'prepareStackTrace', formatFunctionNames);
  const frames = String(new Error().stack).split('\n');
  Reflect.set(Error, 'prepareStackTrace', formatter);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  return frames;
}

function formatFunctionNames(_: Error, frames: readonly NodeJS.CallSite[]): string {
  return frames
    .map((frame) => (frame.getPromiseIndex() === null ? `${frame.getFunctionName()} ()` : COMBINATOR))
    .join('\n');
}
