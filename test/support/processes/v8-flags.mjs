/**
 * V8 optimizes code later with this flag. A test file or a compiler mostly ends before early optimization pays off.
 * Later versions of Node lack the flag.
 */
export const LATE_OPTIMIZATION = process.version.startsWith('v20.') ? ['--interrupt-budget=1000000'] : [];

/** For compilers and test runners, which also collect less garbage with a larger young generation. */
export const TOOL_FLAGS = [...LATE_OPTIMIZATION, '--min-semi-space-size=64', '--max-semi-space-size=64'];
