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

function render(health: NonNullable<DashboardState['health']>) {
  const { children } = PageHeader({ state: { ...INITIAL_STATE, health }, connection: 'live' }).props;
  const alerts = toChildArray(children).filter((child: any) => child.props.role === 'alert');
  return { text: textOf(children), alerts: alerts.map(textOf) };
}

describe('The header of the page', () => {
  it('has a banner about a wrong clock, and does not blame the store', () => {
    const { text, alerts } = render({ status: 'degraded', nodes: [], clockProblem: CLOCK_PROBLEM });
    expect(alerts).toEqual([`The server reports: ${CLOCK_PROBLEM}`]);
    expect(text).toContain('check the clock');
  });

  it('has no banner if the clock is right', () => {
    const { text, alerts } = render({ status: 'degraded', nodes: [] });
    expect(alerts).toEqual([]);
    expect(text).not.toContain('clock');
  });
});
