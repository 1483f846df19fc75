import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';

/** The type of each public name of an entry point. Members have names such as `Lock.key`. */
export type Api = Map<string, string>;

const FORMAT = ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope;

/** Reads the API of each entry point from the sources of a version. The main entry point is named `index`. */
export function readApis(folder: string): Map<string, Api> {
  const { exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
    exports: Record<string, { import?: { default: string } }>;
  };
  const files = new Map<string, string>();
  for (const [entry, conditions] of Object.entries(exports)) {
    const source = conditions.import?.default.replace('dist/esm', 'lib').replace(/js$/, 'ts');
    if (source) files.set(entry.slice(2) || 'index', join(folder, source));
  }
  const program = ts.createProgram([...files.values()], {
    target: ts.ScriptTarget.ESNext,
    module: ts.ModuleKind.NodeNext,
    lib: ['lib.esnext.d.ts'],
    types: ['node'],
    strict: true,
    exactOptionalPropertyTypes: true,
  });
  const checker = program.getTypeChecker();
  return new Map([...files].map(([entry, file]) => [entry, readApi(checker, program.getSourceFile(file)!, folder)]));
}

export function formatReport(api: Api): string {
  return [...api.keys()]
    .sort()
    .map((name) => `${name}: ${api.get(name)}\n`)
    .join('');
}

function readApi(checker: ts.TypeChecker, file: ts.SourceFile, folder: string): Api {
  const api: Api = new Map();
  const hasTag = (symbol: ts.Symbol, tag: string): boolean =>
    symbol.getJsDocTags(checker).some(({ name }) => name === tag);
  const add = (name: string, symbol: ts.Symbol, text: string): void => {
    const optional = symbol.flags & ts.SymbolFlags.Optional ? '(optional) ' : '';
    api.set(name, `${hasTag(symbol, 'deprecated') ? '(deprecated) ' : ''}${optional}${text}`);
  };
  const isPublic = (declaration: ts.Declaration): boolean =>
    declaration.getSourceFile().fileName.startsWith(join(folder, 'lib')) &&
    !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier);

  /** Prints the declaration where possible, because the compiler orders the parts of a union by their first use. */
  const print = (symbol: ts.Symbol): string => {
    const node = symbol.valueDeclaration;
    if (node && (ts.isPropertySignature(node) || ts.isPropertyDeclaration(node)) && node.type)
      return printNode(node.type);
    return checker.typeToString(checker.getTypeOfSymbol(symbol), undefined, FORMAT);
  };

  const addMembers = (owner: string, type: ts.Type, depth = 0): void => {
    if (type.isUnion()) return type.types.forEach((part) => addMembers(owner, part, depth));
    if (type.isStringLiteral()) return void api.set(`${owner}='${type.value}'`, 'value');
    // One more level has the fields of events and of nested options.
    if (depth > 1) return;
    for (const member of checker.getPropertiesOfType(type)) {
      if (member.name.startsWith('#') || !member.declarations?.some(isPublic) || hasTag(member, 'internal')) continue;
      const name = `${owner}.${checker.symbolToString(member)}`;
      add(name, member, print(member));
      const memberType = checker.getNonNullableType(checker.getTypeOfSymbol(member));
      // An event may change from a named type to an inline one, and must keep its fields.
      if (!memberType.isClassOrInterface() || owner === 'LockEventMap') addMembers(name, memberType, depth + 1);
    }
  };

  for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(file)!)) {
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    const isClass = symbol.flags & ts.SymbolFlags.Class;
    add(exported.name, symbol, isClass ? 'class' : symbol.flags & ts.SymbolFlags.Value ? print(symbol) : 'type');
    if (symbol.flags & ts.SymbolFlags.Type) addMembers(exported.name, checker.getDeclaredTypeOfSymbol(symbol));
    if (isClass) addMembers(`${exported.name}.static`, checker.getTypeOfSymbol(symbol));
  }
  return api;
}

function printNode(node: ts.Node): string {
  const printer = ts.createPrinter({ removeComments: true });
  return printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile()).replace(/\s+/g, ' ');
}
