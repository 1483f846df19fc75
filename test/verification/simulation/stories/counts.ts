import { markdownTable } from '../../../../bench/report-page.js';
import type { StoryResult } from './simulation.js';

const COLUMNS: Record<string, (story: StoryResult) => boolean> = {
  stories: () => true,
  'with a violation outside the known limits': ({ violations }) => violations.length > 0,
  'with a violation under a known limit': ({ toleratedViolations }) => toleratedViolations.length > 0,
  'of these, advice repeats a completed run': ({ toleratedViolations }) =>
    toleratedViolations.some((violation) => violation.startsWith('advice repeats a completed time')),
  'with a wrong report': ({ wrongReports, toleratedReports }) => wrongReports.length + toleratedReports.length > 0,
  'of these, outside the known limits': ({ wrongReports }) => wrongReports.length > 0,
};

/** Returns the table that the command prints and the report shows. A story counts in each column that fits it. */
export function describeStories(scenarios: ReadonlyMap<string, readonly StoryResult[]>): string {
  const count = (stories: readonly StoryResult[]): number[] =>
    Object.values(COLUMNS).map((fits) => stories.filter(fits).length);
  const rows = [...scenarios].map(([name, stories]) => [name, ...count(stories)]);
  const total = ['all', ...count([...scenarios.values()].flat())];
  return markdownTable(['scenario', ...Object.keys(COLUMNS)], [...rows, total]);
}

/** Returns a line for each story with a finding that does not fail the command, except the expected wrong reports. */
export function listFindings(stories: readonly StoryResult[]): string[] {
  return stories.flatMap(({ seed, toleratedViolations: [violation], wrongReports: [report] }) => [
    ...(violation ? [`  seed ${seed}, under a known limit: ${violation}`] : []),
    ...(report ? [`  seed ${seed}, wrong report: ${report}`] : []),
  ]);
}
