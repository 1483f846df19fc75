import { describe, expect, it } from '@jest/globals';
import { toChildArray, type ComponentChildren } from 'preact';
import { INITIAL_STATE, type DashboardState } from '../../../../lib/dashboard/page/dashboard-state.js';
import { PageHeader } from '../../../../lib/dashboard/page/page-header.js';

const CLOCK_PROBLEM = 'The clock of this machine is 5 min ahead.';

function textOf(children: ComponentChildren): string {
  return toChildArray(children)
    .map((child) => (typeof child === 'object' ? textOf(child.props.children) : child))
    .join('');
}

function render(health: NonNullable<DashboardState['health']>, state: Partial<DashboardState> = {}) {
  const { children } = PageHeader({
    state: { ...INITIAL_STATE, jobsLateBefore: 1, health, ...state },
    connection: 'live',
    seenAt: 0,
  }).props;
  const alerts = toChildArray(children).filter((child: any) => child.props.role === 'alert');
  return { text: textOf(children), alerts: alerts.map(textOf) };
}

describe('The header of the page', () => {
  it('has a banner about a wrong clock, and does not blame the store', () => {
    const { text, alerts } = render({ status: 'degraded', nodes: [], clockProblem: CLOCK_PROBLEM });
    expect(alerts).toEqual([`The server reports: ${CLOCK_PROBLEM}`]);
    expect(text).toContain('store up');
    expect(text).toContain('wrong clock');
  });

  it('names a job and its problem, counts jobs with the same problem, and counts paused ones apart', () => {
    const job = { schedule: '* * * * *', runs: [], missed: [] };
    const jobs = [
      { ...job, name: 'Billing.bill', incomplete: { scheduledAt: 1, result: 'failed', reason: '' } },
      { ...job, name: 'Mail.send', overdue: 'no run' },
      { ...job, name: 'Rates.update', overdue: 'no run' },
      { ...job, name: 'Reports.send', overdue: 'no run', paused: { by: 'admin', since: 1 } },
    ];
    const { text } = render({ status: 'degraded', nodes: [] }, { jobs });
    expect(text).toContain('store upBilling.bill: failed2 jobs: overdue1 job paused');
  });

  it('names a holder that has stopped renewing, unless it never renews or the locks are unreadable', () => {
    const lock = { holderId: '1', pid: 1, expiresAt: 1000, leaseMs: 30_000 };
    const locks = new Map([
      ['a', { ...lock, key: 'a', pod: 'frozen', renewed: true as const }],
      ['b', { ...lock, key: 'b', pod: 'without-renewal' }],
    ]);
    expect(render({ status: 'up', nodes: [] }, { locks }).text).toContain('frozen (1): renewal overdue');
    expect(render({ status: 'up', nodes: [] }, { locks, readError: 'timeout' }).text).not.toContain('renewal');
  });

  it('names the serving process if only it knows about its late renewals', () => {
    const server = { manager: 'default', pod: 'shop', pid: 7, release: false };
    const { text } = render({ status: 'degraded', nodes: [], lateRenewals: 2 }, { server });
    expect(text).toContain('shop (7): renewal overdue');
  });

  it('has no banner if the clock is right', () => {
    const { text, alerts } = render({ status: 'degraded', nodes: [] });
    expect(alerts).toEqual([]);
    expect(text).not.toContain('clock');
  });
});
