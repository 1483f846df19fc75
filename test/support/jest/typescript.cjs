// The compiler takes seconds to load and to warm up, so the test files of a worker share one.
module.exports = Reflect.get(globalThis, 'requireInWorker')('typescript');
