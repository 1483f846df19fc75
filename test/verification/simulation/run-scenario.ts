import { campaign, explainFailure, type CampaignResult } from './campaign.js';
import { ENTRIES, type Entry } from './entries.js';

function find(name: string): Entry {
  const [entry, another] = ENTRIES.filter(({ scenario }) => scenario === name);
  if (!entry || another) throw new Error(`Exactly one scenario must have the name "${name}".`);
  return entry;
}

export function run(name: string, firstSeed: number, count: number, maxFailures?: number): Promise<CampaignResult> {
  return campaign(find(name).simulate, firstSeed, count, maxFailures);
}

export function control(name: string, seed: number): Promise<string[]> {
  return find(name).control!(seed);
}

export function explain(name: string, result: CampaignResult): Promise<string> {
  return explainFailure(name, find(name).simulate, result);
}

export async function trace(name: string, seed: number): Promise<string[]> {
  const lines: string[] = [];
  await find(name).simulate(seed, (line) => lines.push(line));
  return lines;
}
