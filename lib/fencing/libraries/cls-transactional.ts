import { hasMethods } from '../../common/has-methods.js';
import { isObject } from '../../common/passive-reading.js';
import { hookOnce, type Interceptor } from '../transactions/interceptors.js';
import { TransactionWatch } from '../transactions/transaction-watch.js';
import { readProvided, watchPromise } from '../transactions/watching.js';
import { callUnseen, type Source } from './library.js';
import { sessionOfClient } from './pg.js';

/** The host of `@nestjs-cls/transactional`. Its adapter shows the end of a transaction, also of an unknown library. */
export const clsTransactionHost: Source = {
  methods: ['withoutTransaction', 'isTransactionActive'],
  hasContext: true,
  // The host can keep a transaction after its end, for code that nobody has awaited. So its library is asked too.
  read: (host, readInner) => (callUnseen(host, 'isTransactionActive') ? readInner(host.tx) : undefined),
  attach: (host) => hookOnce(host._options, { wrapWithTransaction: begin, wrapWithNestedTransaction: begin }),
};

const begin: Interceptor = (call, [options, work, setTx, outerTx]) => {
  const run: Parameters<typeof watchPromise>[0] = (register, check) => {
    const registerAndSet = (tx?: object): void => {
      // The hook of Drizzle knows more about its transactions.
      if (isObject(tx) && !(hasMethods(tx, '$with') && readProvided(tx))) register(tx);
      setTx(tx);
    };
    return call([options, (...args: unknown[]) => check(work(...args)), registerAndSet, outerTx]);
  };
  const isPgPromise = (tx: object): boolean => hasMethods(tx, 'oneOrNone', 'txIf');
  const createWatch = (tx: object): TransactionWatch =>
    new TransactionWatch(isPgPromise(tx) ? () => sessionOfClient(tx) : undefined, options?.isolationLevel);
  return watchPromise(run, createWatch, outerTx);
};
