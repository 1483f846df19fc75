import { join } from 'node:path';
import ts from 'typescript';
import { root } from './root.js';

const options = projectOptions();
const programs = new Map<string, ts.Program>();

/** Returns the compile errors of these files with the settings of the project. Treats each file as a module. */
export function typeErrors(files: readonly string[], paths: Record<string, string[]> = {}): string[] {
  const program = ts.createProgram(files, {
    ...options,
    paths: { ...options.paths, ...paths },
    moduleDetection: ts.ModuleDetectionKind.Force,
  });
  return files.flatMap((file) => {
    const source = program.getSourceFile(file);
    if (!source) return [`${file} is not there`];
    const diagnostics = [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)];
    return diagnostics.map(({ start = 0, messageText }) => {
      const { line } = source.getLineAndCharacterOfPosition(start);
      return `${file}:${line + 1}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`;
    });
  });
}

/** Returns the property names of types that this file exports, including inherited ones. */
export function propertiesOf(file: string, ...types: string[]): string[] {
  const path = join(root, file);
  const program = programOf(path);
  const checker = program.getTypeChecker();
  const exported = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(path)!)!);
  const names = types.flatMap((type) => {
    const symbol = exported.find(({ name }) => name === type);
    if (!symbol) throw new Error(`${file} does not export ${type}`);
    const original = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    return checker.getPropertiesOfType(checker.getDeclaredTypeOfSymbol(original)).map(({ name }) => name);
  });
  return [...new Set(names)];
}

/** Leaves out the types of other packages, which take most of the time and declare no options. */
function programOf(path: string): ts.Program {
  if (!programs.has(path)) {
    const host = ts.createCompilerHost(options);
    host.fileExists = (file) => !file.startsWith(join(root, 'node_modules')) && ts.sys.fileExists(file);
    programs.set(path, ts.createProgram([path], { ...options, types: [], lib: ['lib.es5.d.ts'] }, host));
  }
  return programs.get(path)!;
}

function projectOptions(): ts.CompilerOptions {
  const path = join(root, 'tsconfig.json');
  const { config } = ts.readConfigFile(path, (file) => ts.sys.readFile(file)) as { config: object };
  // Only the compiler options are needed. A single file avoids a search for all files of the project.
  const parsed = ts.parseJsonConfigFileContent({ ...config, include: [], files: ['package.json'] }, ts.sys, root);
  return parsed.options;
}
