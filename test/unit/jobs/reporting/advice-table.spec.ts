import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import type { RunSituation } from '../../../../lib/jobs/reporting/run-situation.js';
import { ADVICE, advise } from '../../../../lib/jobs/reporting/texts/advice.js';

const runbook = readFileSync(new URL('../../../../docs/runbook.md', import.meta.url), 'utf8');
const sections = [...runbook.matchAll(/^#+ (.*)$/gm)].map(([, title]) => title!.toLowerCase().replaceAll(' ', '-'));
const situations = (Object.keys(ADVICE) as RunSituation[]).filter((situation) => ADVICE[situation]);

describe('The advice', () => {
  it.each(situations)('is one sentence, at most one command, and a section of the runbook: %s', (situation) => {
    const [sentence, section] = advise(situation, 'bill', { first: 0, last: 1000 }, '').split(/ See \S+runbook\.md#/);
    expect(sentence!.replace(/`node_modules[^`]+`/, '')).toMatch(/^[^.`]+\.$/);
    expect(sections).toContain(section);
  });
});
