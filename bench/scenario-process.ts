/** The process of one scenario. Arguments: its name, and ScenarioSettings as JSON. */
import 'reflect-metadata';
import type { ScenarioSettings } from './scenario.js';
import { BUILDS, SCENARIOS } from './scenarios.js';

const [, , name, settings = '{}'] = process.argv;
const scenario = [...SCENARIOS, ...BUILDS].find((candidate) => candidate.name === name);
if (!scenario) throw new Error(`there is no scenario called ${name}`);
process.send!(await scenario.run(JSON.parse(settings) as ScenarioSettings));
