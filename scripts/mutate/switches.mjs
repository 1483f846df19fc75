/** Tells the code of `plantBugs` which bugs are on, and records which ones it passes. */
export class Switches {
  /** @type {Map<string, boolean>} For each bug that was passed, whether its code has ever decided something. */
  reached = new Map();
  /** @type {unknown} The value of the left side, for a bug that drops the right one. */
  lastValue;
  /** @type {Set<string>} */
  #on = new Set();

  /** @param {string[]} ids the only bugs that are on from now on */
  reset(ids) {
    this.#on = new Set(ids);
    this.reached = new Map();
  }

  /** @param {string} id */
  isOn(id) {
    return this.#on.has(id);
  }

  /**
   * @param {string} id
   * @param {unknown} value
   * @param {boolean} decidingValue
   */
  observe(id, value, decidingValue) {
    if (!this.reached.get(id)) this.reached.set(id, Boolean(value) === decidingValue);
    this.lastValue = value;
    return value;
  }
}
