import { FailoverLease } from '../../../../lib/stores/failover/failover-lease.js';
import { PostgresStore } from '../../../../lib/stores/postgres/postgres.store.js';

export type MutationName = keyof typeof MUTATIONS;

/** Removes one rule of the protocol in this process, to see whether real servers show it. The simulation detects all of these mutations. */
export const MUTATIONS = {
  'no-lease': () => redefine('mayRenewOnRedis', () => true),
  'no-confirmation': () => {
    FailoverLease.prototype.isGrantValid = () => true;
  },
  'no-draining': () => {
    const { sendReport } = PostgresStore.prototype;
    PostgresStore.prototype.sendReport = async function (report) {
      const record = await sendReport.call(this, report);
      return record.state === 'DRAINING' ? { ...record, leaseMs: 0, ttlMs: 0 } : record;
    };
  },
  'early-migration': () =>
    redefine('mayMigrate', function (this: FailoverLease) {
      return this.record?.state === 'DRAINING';
    }),
};

function redefine(name: 'mayRenewOnRedis' | 'mayMigrate', get: (this: FailoverLease) => boolean): void {
  Object.defineProperty(FailoverLease.prototype, name, { get });
}
