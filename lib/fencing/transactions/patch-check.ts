import { logOnce } from '../../common/log-once.js';
import { describeVersion } from '../../common/patch.js';

const LATE_STATEMENTS =
  'fencedTransaction() no longer refuses each statement that comes after the end of its work, or after a COMMIT or ROLLBACK of the work. ' +
  'Such a statement can run without the claim.';

const warnOnce = logOnce((message) => process.emitWarning(message, 'LockOptionsWarning'));

/** Warns once in each process if a library has changed a private member that the guard of a transaction needs. */
export class PatchCheck {
  #explain = (effect: string): string => describeVersion(this.packageName, effect);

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
    if (!isMet && this.isReal) warnOnce(this.#explain(effect));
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
