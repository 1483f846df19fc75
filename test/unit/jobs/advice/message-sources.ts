import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import ts from 'typescript';

const lib = fileURLToPath(new URL('../../../../lib', import.meta.url));
/** Shorter texts are names, or only join others. */
const FEWEST_WORDS = 3;
const LOG_CALL = /\b(log|logger|Logger\(.*\))(\.warn|\.error|\[.*\])$/s;

/** The constant parts of one message, or of one function that creates messages. */
export interface MessageSource {
  readonly file: string;
  readonly code: string;
  readonly texts: readonly string[];
}

/** Returns all of the files with messages, and each warning or error that lib/jobs or lib/nest logs with a text of its own. */
export function findMessageSources(): MessageSource[] {
  const files = ['jobs', 'nest'].flatMap((folder) =>
    readdirSync(join(lib, folder), { recursive: true, encoding: 'utf8' }).map((path) => join(folder, path)),
  );
  return files.filter((file) => file.endsWith('.ts')).flatMap(findInFile);
}

function findInFile(file: string): MessageSource[] {
  const content = readFileSync(join(lib, file), 'utf8');
  const hasOnlyMessages = file.endsWith('-messages.ts');
  if (!hasOnlyMessages && !/\blog(ger)?\b/i.test(content)) return [];
  const source = ts.createSourceFile(file, content, ts.ScriptTarget.Latest, true);
  const isLogCall = (node: ts.Node): boolean => ts.isCallExpression(node) && LOG_CALL.test(node.expression.getText());
  const nodes = hasOnlyMessages ? [...source.statements] : descendantsOf(source).filter(isLogCall);
  return nodes.map((node) => ({ file, code: node.getText(), texts: textsOf(node) }));
}

function textsOf(node: ts.Node): string[] {
  return descendantsOf(node)
    .flatMap((each) => (ts.isStringLiteral(each) || ts.isTemplateLiteralToken(each) ? each.text.trim() : []))
    .filter((text) => (text.match(/\p{L}+\S*/gu) ?? []).length >= FEWEST_WORDS);
}

function descendantsOf(node: ts.Node): ts.Node[] {
  const found = [node];
  ts.forEachChild(node, (child) => void found.push(...descendantsOf(child)));
  return found;
}
