import type { ComponentChild, VNode } from 'preact';
import type { DemoState } from '../protocol.js';

interface ShopCardsProps {
  readonly state: DemoState;
  readonly isOutdated: boolean;
}

export function ShopCards({ state, isOutdated }: ShopCardsProps): VNode {
  const { instances, tickets, accounts, unpaidFees, billingRuns } = state;
  const sold = tickets.filter(({ buyer }) => buyer !== null);
  const free = tickets.filter(({ buyer }) => buyer === null).map(({ id }) => id);
  const total = accounts.reduce((sum, { balance }) => sum + balance, 0);
  const totalOfFees = Object.values(unpaidFees).reduce((sum, fees) => sum + fees, 0);
  return (
    <div class="cards shop">
      <TableCard
        title="Instances"
        columns={['Name', 'Address', 'State']}
        rows={instances.map(({ name, url, state }) => [
          name,
          url.replace('http://', ''),
          isOutdated ? 'unknown' : <span class={`pill ${state === 'running' ? 'up' : 'degraded'}`}>{state}</span>,
        ])}
      />
      <TableCard
        title="Tickets"
        columns={['Ticket', 'Buyer']}
        rows={[
          [free.join(', ') || 'none', <span class="dim">for sale</span>],
          ...sold.map(({ id, buyer }) => [id, buyer]),
        ]}
      />
      <TableCard
        title="Balances"
        columns={['Account', 'Balance', 'Unpaid fees']}
        rows={[
          ...accounts.map(({ id, balance }) => [id, `${balance} €`, `${unpaidFees[id]} €`]),
          ['Together', `${total} €`, `${totalOfFees} €`],
        ]}
      />
      <TableCard
        title="Last billing runs"
        columns={['Time (UTC)', 'Run by', 'Cards charged']}
        rows={billingRuns.map((run) => [
          new Date(run.scheduledAt).toISOString().slice(11, 19),
          run.instances.join(', '),
          run.charged.join(', '),
        ])}
      />
    </div>
  );
}

interface TableCardProps {
  readonly title: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly ComponentChild[])[];
}

function TableCard({ title, columns, rows }: TableCardProps): VNode {
  return (
    <section class="card" aria-label={title}>
      <h2>{title}</h2>
      <table class="small-table">
        <thead>
          <tr>
            {columns.map((column) => (
              <th scope="col">{column}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(([name, ...cells]) => (
            <tr>
              <th scope="row">{name}</th>
              {cells.map((cell) => (
                <td>{cell}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
