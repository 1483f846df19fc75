/** With these, the command line and the sample would use the developer's own servers or passwords. */
const STORE_VARIABLES = /^(DATABASE_URL|REDIS_(URL|NODES|SENTINEL_PASSWORD)|ETCDCTL_\w+)$/;

/**
 * Removes variables such as `PGSSLMODE` and `PGOPTIONS` from this process, and so from the processes that it starts.
 * `pg` applies them to every connection, but they are meant for the developer's own database.
 */
export function removePgVariables() {
  for (const name of Object.keys(process.env)) {
    // PGBOUNCER_BIN is a setting of the tests.
    if (name.startsWith('PG') && name !== 'PGBOUNCER_BIN') delete process.env[name];
  }
}

/** Removes the connection settings of all stores, for a process that uses only servers that it starts itself. */
export function removeConnectionVariables() {
  removePgVariables();
  for (const name of Object.keys(process.env)) {
    if (STORE_VARIABLES.test(name)) delete process.env[name];
  }
}
