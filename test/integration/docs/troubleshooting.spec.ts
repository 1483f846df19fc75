import { describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { isPermanentFailure } from '../../../lib/common/failure.js';
import { classify, CLIENT_CLOSED } from '../../../lib/stores/redis/node/node-errors.js';
import { root } from './root.js';
import { codeBlocks, tables } from './markdown.js';

const text = readFileSync(join(root, 'docs/troubleshooting.md'), 'utf8');
const runbook = readFileSync(join(root, 'docs/runbook.md'), 'utf8');
const lib = join(root, 'lib');
/** The texts of each source file. */
const sources = readdirSync(lib, { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.ts'))
  .map((path) => textsOf(readFileSync(join(lib, path), 'utf8')));

/** Messages of other packages. */
const foreignMessages = [
  "Promise constructor cannot be invoked without 'new'",
  'etcdserver: mvcc: database space exceeded',
];

/** Returns all string literals of a file, the constant parts of its templates, and its regular expressions. */
function textsOf(source: string): string[] {
  const texts: string[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isLiteralExpression(node) || ts.isTemplateHead(node) || ts.isTemplateMiddleOrTemplateTail(node)) {
      if (node.text !== '') texts.push(node.text);
    }
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile('source.ts', source, ts.ScriptTarget.Latest));
  return texts;
}

/** Whether a file with these texts can create the message. In the message, `…` stands for a value. */
function canCreate(texts: readonly string[], message: string): boolean {
  /** Whether `rest` is made of whole texts. The last one can be cut off. */
  const isSequence = (rest: string): boolean =>
    texts.some((each) => each.startsWith(rest) || (rest.startsWith(each) && isSequence(rest.slice(each.length))));
  const isCreated = (part: string): boolean =>
    texts.some((each) => each.includes(part)) ||
    [...part].some((_, end) => {
      const first = part.slice(0, end);
      return end > 0 && texts.some((each) => each.endsWith(first)) && isSequence(part.slice(end));
    });
  return message.replaceAll('"…"', '…').split('…').every(isCreated);
}

const isInCode = (message: string): boolean => sources.some((texts) => canCreate(texts, message));

/** Whether a text of the code begins as the message does, unless the message begins with a value. */
function hasFirstWords(message: string): boolean {
  const [start = ''] = message.replaceAll('"…"', '…').split('…');
  const words = start.split(' ').slice(0, 2).join(' ');
  return sources.some((texts) => texts.some((each) => each.startsWith(words)));
}

describe('The runbook', () => {
  const lines = codeBlocks(runbook, 'text').flatMap(({ code }) => code.trim().split('\n'));

  it.each(lines)('quotes the code: %s', (message) => {
    expect(isInCode(message)).toBe(true);
  });

  it('has the section that each alert names', () => {
    const rules = readFileSync(join(root, 'docs/monitoring/alerts.yml'), 'utf8').split('- alert: ').slice(1);
    expect(rules).not.toEqual([]);
    for (const rule of rules) {
      const name = rule.split('\n')[0]!;
      expect(rule).toContain(`docs/runbook.md#${name.toLowerCase()}\n`);
      expect(runbook).toContain(`\n### ${name}\n`);
    }
  });
});

describe('The page on troubleshooting', () => {
  // Servers and Node.js write a part of these messages, so `connection-problems.spec.ts` causes them instead.
  const [connectionProblems] = /^## Connection problems\n[^]*?(?=^## )/m.exec(text)!;
  const lines = codeBlocks(text.replace(connectionProblems, ''), 'text').flatMap(({ code }) => code.trim().split('\n'));
  const [redisErrors] = /^### Redis errors\n[^]*?(?=^#)/m.exec(text)!;
  const cells = tables(text)
    .flatMap(({ rows }) => rows.flat())
    .flatMap((cell) => /^`([^`]+)`(?:, or `([^`]+)`)?$/.exec(cell)?.slice(1).filter(Boolean) ?? [])
    // Redis begins its errors with a code in upper case, and Node.js describes a certificate.
    .filter((cell) => !/^[A-Z]{3,}|certificate/.test(cell));

  it.each([...lines, ...cells].filter((message) => !foreignMessages.includes(message)))(
    'quotes the code from the first words on: %s',
    (message) => {
      expect(isInCode(message)).toBe(true);
      expect(hasFirstWords(message)).toBe(true);
    },
  );

  it('lists the temporary errors of Redis, and then the permanent ones', () => {
    const isPermanent = (cause: string): boolean =>
      isPermanentFailure(cause === 'closed' ? CLIENT_CLOSED : classify(`${cause} and so on`));
    const [temporary, permanent] = tables(redisErrors).map(({ rows }) =>
      rows.map(([cause]) => cause!.replace(/`/g, '')),
    );
    expect(temporary!.filter(isPermanent)).toEqual([]);
    // No server sends these. The tests of the preflight show that they are permanent.
    expect(permanent!.filter((cause) => !isPermanent(cause))).toEqual([
      'it deletes locks and completion markers when its memory is full',
      'its user may not run INFO',
      'MOVED: this server is a member of a Cluster',
    ]);
  });

  it('would notice that a message has changed', () => {
    expect(isInCode('Lock "…" is held by …')).toBe(true);
    expect(isInCode('Lock "…" is owned by …')).toBe(false);
    expect(isInCode('Skipped …, because its lock is taken')).toBe(true);
    expect(isInCode('Skipped …, because its key is taken')).toBe(false);
    expect(hasFirstWords('may have forgotten locks')).toBe(false);
  });

  it('explains each reason for the loss of a lock', () => {
    const errors = readFileSync(join(lib, 'common/errors.ts'), 'utf8');
    const reasons = /type LossReason = (.+);/
      .exec(errors)![1]!
      .split(' | ')
      .map((reason) => reason.replace(/'/g, ''));
    const { rows } = tables(text).find(({ head }) => head[0] === 'reason' && head[1] === 'cause')!;
    expect(rows.map(([reason]) => reason).sort()).toEqual(reasons.map((reason) => `\`${reason}\``).sort());
  });
});
