/** Finds the one-line bugs that a source file can have, and compiles them into it behind switches. */
import { createRequire } from 'node:module';

// An import would first search the whole compiler for the names of its exports.
/** @type {typeof import('typescript')} */
const ts = createRequire(import.meta.url)('typescript');

/**
 * @typedef {object} Bug
 * @property {string} id
 * @property {string} file
 * @property {number} line
 * @property {string} from
 * @property {string} to
 * @property {boolean} isPlainCondition It only matters where the dropped code would have decided a branch.
 */

/**
 * Each bug disables an `if`, drops a statement, or drops one side of `&&` or `||`.
 * @param {string} file
 * @param {string} text
 * @returns {{ bugs: Bug[], code: string }} The code needs `Switches` in the global `bugSwitches`.
 */
export function plantBugs(file, text) {
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true);
  /** @type {Bug[]} */
  const bugs = [];

  /**
   * @param {string} kind
   * @param {import('typescript').Node} dropped
   * @param {import('typescript').Node} changed
   * @param {string} to
   * @returns {string} the id, as a literal
   */
  function addBug(kind, dropped, changed, to) {
    const { line, character } = source.getLineAndCharacterOfPosition(dropped.getStart());
    const id = `${file}:${line + 1}:${character + 1}:${kind}-${dropped.getWidth()}`;
    const isPlainCondition = (kind === 'left' || isCondition(changed)) && !mayHaveEffects(dropped);
    bugs.push({ id, file, line: line + 1, from: changed.getText(), to, isPlainCondition });
    return JSON.stringify(id);
  }

  /** @param {import('typescript').Node} node */
  function rewrite(node) {
    let code = '';
    let position = node.pos;
    ts.forEachChild(node, (child) => {
      code += text.slice(position, child.pos) + rewrite(child);
      position = child.end;
    });
    code += text.slice(position, node.end);

    const { parent } = node;
    if (!parent) return code;
    if (ts.isExpressionStatement(node) && !node.getText().startsWith('super(')) {
      return `{ if (${withSwitch(addBug('statement', node, node, ';'), 'true', 'false', true)}) ${code} }`;
    }
    if (ts.isIfStatement(parent) && node === parent.expression) {
      return withSwitch(addBug('if', node, node, 'false'), code, 'false', true);
    }
    if (isLogical(parent) && node !== parent.operatorToken) {
      const isOr = parent.operatorToken.kind === ts.SyntaxKind.BarBarToken;
      return node === parent.left
        ? withSwitch(addBug('left', node, parent, parent.right.getText()), code, String(!isOr), isOr)
        : withSwitch(addBug('right', node, parent, parent.left.getText()), code, 'bugSwitches.lastValue', isOr);
    }
    return code;
  }

  const code = rewrite(source);
  return { bugs: bugs.sort((a, b) => a.line - b.line), code };
}

/**
 * @param {string} id
 * @param {string} correct
 * @param {string} wrong
 * @param {boolean} decidingValue
 */
function withSwitch(id, correct, wrong, decidingValue) {
  return ` bugSwitches.observe(${id}, bugSwitches.isOn(${id}) ? ${wrong} : (${correct}), ${decidingValue})`;
}

/**
 * @param {import('typescript').Node} node
 * @returns {node is import('typescript').BinaryExpression}
 */
function isLogical(node) {
  return ts.isBinaryExpression(node) && ['&&', '||'].includes(node.operatorToken.getText());
}

/**
 * @param {import('typescript').Node} node
 * @returns {boolean}
 */
function isCondition(node) {
  const { parent } = node;
  if (ts.isParenthesizedExpression(parent) || isLogical(parent)) return isCondition(parent);
  return ts.isIfStatement(parent) && node === parent.expression;
}

/**
 * @param {import('typescript').Node} node
 * @returns {boolean}
 */
function mayHaveEffects(node) {
  if (ts.isExpressionStatement(node) || ts.isCallExpression(node) || ts.isAwaitExpression(node)) return true;
  if (node.kind >= ts.SyntaxKind.FirstAssignment && node.kind <= ts.SyntaxKind.LastAssignment) return true;
  return /^(\+\+|--)|(\+\+|--)$/.test(node.getText()) || Boolean(ts.forEachChild(node, mayHaveEffects));
}
