/**
 * Fails if the npm registry knows a vulnerability in a package that is installed with this one. Some registries, such
 * as mirrors, don't support audits. The script then ends with the exit code 77, which `.ci/run` counts as skipped.
 */
import { spawnSync } from 'node:child_process';

const SKIPPED = 77;
const { stdout } = spawnSync('npm', ['audit', '--omit=dev', '--json'], { encoding: 'utf8' });
const report = parse(stdout);

if (report?.vulnerabilities !== undefined) {
  const vulnerabilities = Object.values(report.vulnerabilities);
  for (const { name, severity } of vulnerabilities) console.error(`audit: ${name}: ${severity}`);
  console.log(
    `audit: ${vulnerabilities.length} of ${report.metadata?.dependencies?.prod ?? 'all'} packages have known vulnerabilities`,
  );
  process.exitCode = vulnerabilities.length > 0 ? 1 : 0;
} else if (report?.message !== undefined) {
  console.log(`audit: skipped, the registry does not support it (${report.message})`);
  process.exitCode = SKIPPED;
} else {
  console.error(`audit: npm failed: ${report?.error?.summary ?? stdout}`);
  process.exitCode = 1;
}

/** @param {string} text */
function parse(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
