import { campaign, explainFailure, type CampaignResult, type Simulate } from './campaign.js';
import { ENTRIES } from './entries.js';

function find(name: string): Simulate {
  const [entry, another] = ENTRIES.filter(({ scenario }) => scenario === name);
  if (!entry || another) throw new Error(`Exactly one scenario must have the name "${name}".`);
  return entry.simulate;
}

export function run(name: string, firstSeed: number, count: number, maxFailures?: number): Promise<CampaignResult> {
  return campaign(find(name), firstSeed, count, maxFailures);
}

export function explain(name: string, result: CampaignResult): Promise<string> {
  return explainFailure(name, find(name), result);
}

export async function trace(name: string, seed: number): Promise<string[]> {
  const lines: string[] = [];
  await find(name)(seed, (line) => lines.push(line));
  return lines;
}
