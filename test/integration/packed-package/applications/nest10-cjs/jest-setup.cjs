// On Node 20, Jest 29 hides this symbol from tests, and `await using` needs it.
Symbol.asyncDispose ??= Symbol.for('nodejs.asyncDispose');
