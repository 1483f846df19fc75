import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';

const LATE_STATEMENTS =
  'fencedTransaction() no longer refuses each statement that comes after the end of its work, or after a COMMIT or ROLLBACK of the work. ' +
  'Such a statement can run without the claim.';

const warnings = new Set<string>();

/** Warns once in each process if a library has changed a private member that the guard of a transaction needs. */
export class PatchCheck {
  #explain = (effect: string): string => blameVersion(this.packageName, effect);

  /**
   * @param isReal false for a mock, which has only the members that its test calls. A member that applications rarely
   * use distinguishes the two.
   */
  constructor(
    private readonly packageName: string,
    readonly isReal: boolean,
  ) {}

  /** @param effect what doesn't work if `isMet` is false */
  require(isMet: boolean, effect = LATE_STATEMENTS): void {
    if (isMet || !this.isReal || warnings.has(this.packageName + effect)) return;
    warnings.add(this.packageName + effect);
    process.emitWarning(this.#explain(effect), 'LockOptionsWarning');
  }

  /** The application has bypassed a patch, so the version is not to blame if a later check fails. */
  foundBypass(explain: (effect: string) => string): void {
    this.#explain = explain;
  }

  /** For the methods that the gate replaces. */
  requireMethods(target: any, names: readonly PropertyKey[]): void {
    this.require(names.every((name) => typeof target?.[name] === 'function'));
  }
}

function blameVersion(packageName: string, effect: string): string {
  const version = findVersion(packageName);
  const remedy = 'Update nestjs-fenced-lock, or install an earlier version of that package.';
  return `This version of ${packageName}${version ? ` (${version})` : ''} is not supported. ${effect} ${remedy}`;
}

/**
 * Few libraries tell their version, and many don't export their `package.json`. So this looks for that file above the
 * program and the working directory. A bundle has none.
 */
function findVersion(packageName: string): string | undefined {
  if (packageName === 'Bun') return process.versions['bun'];
  for (const file of [process.argv[1] ?? 'package.json', 'package.json']) {
    try {
      const path = process.getBuiltinModule('node:module').findPackageJSON(packageName, resolve(file))!;
      return JSON.parse(readFileSync(path, 'utf8')).version;
    } catch {
      // The package is not above this file.
    }
  }
  return undefined;
}
