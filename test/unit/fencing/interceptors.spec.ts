import { describe, expect, it } from '@jest/globals';
import { intercept } from '../../../lib/fencing/transactions/interceptors.js';

class Connection {
  query(): string {
    return 'sent';
  }
}

/** As a guard and the watch of its transaction do with a pooled connection of Sequelize. */
function interceptAs(name: string, connection: Connection): () => void {
  return intercept(connection, { query: (call, args) => `${name} ${call(args)}` });
}

describe('A method that is intercepted several times', () => {
  it.each(['abc', 'acb', 'bac', 'bca', 'cab', 'cba'])('is the original again after the ends %s', (order) => {
    const connection = new Connection();
    const restorers = new Map(['a', 'b', 'c'].map((name) => [name, interceptAs(name, connection)]));
    for (const name of order) {
      restorers.get(name)!();
      restorers.delete(name);
      expect(connection.query()).toBe([...[...restorers.keys()].reverse(), 'sent'].join(' '));
    }
    expect(Object.hasOwn(connection, 'query')).toBe(false);
  });
});
