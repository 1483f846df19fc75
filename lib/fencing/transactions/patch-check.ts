import { readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';

const LATE_STATEMENTS =
  'fencedTransaction() no longer refuses each statement that comes after the end of its work, or after a COMMIT or ROLLBACK of the work. ' +
  'Such a statement can run without the claim.';

/** The sentences of a warning before and after its effect. */
export interface Explanation {
  readonly cause: string;
  readonly remedy: string;
}

const warnings = new Set<string>();

/** Warns once in each process if a library has changed a private member that the guard of a transaction needs. */
export class PatchCheck {
  #bypass: Explanation | undefined;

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
    const { packageName } = this;
    if (isMet || !this.isReal) return;
    if (warnings.has(packageName + effect)) return;
    warnings.add(packageName + effect);
    const { cause, remedy } = this.#bypass ?? explainByVersion(packageName);
    process.emitWarning(`${cause} ${effect} ${remedy}`, 'LockOptionsWarning');
  }

  /** The application has bypassed a patch, so the version is not to blame if a later check fails. */
  foundBypass(explanation: Explanation): void {
    this.#bypass = explanation;
  }

  /** For the methods that the gate replaces. */
  requireMethods(target: any, names: readonly PropertyKey[]): void {
    this.require(names.every((name) => typeof target?.[name] === 'function'));
  }
}

function explainByVersion(packageName: string): Explanation {
  const version = findVersion(packageName);
  return {
    cause: `This version of ${packageName}${version ? ` (${version})` : ''} is not supported.`,
    remedy: 'Update nestjs-fenced-lock, or install an earlier version of that package.',
  };
}

/**
 * Few libraries tell their version, and many don't export their `package.json`. So this looks for that file above the
 * program and the working directory. A bundle has none.
 */
function findVersion(packageName: string): string | undefined {
  if (packageName === 'Bun') return process.versions['bun'];
  for (const folder of [process.argv[1] ?? '.', '.'].flatMap((path) => withParents(resolve(path)))) {
    try {
      return JSON.parse(readFileSync(join(folder, 'node_modules', packageName, 'package.json'), 'utf8')).version;
    } catch {
      // The package is not in this folder.
    }
  }
  return undefined;
}

function withParents(path: string): string[] {
  return dirname(path) === path ? [path] : [path, ...withParents(dirname(path))];
}
