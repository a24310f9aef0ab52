/* Checks the types of the page as tsc does, and reports each place where the page reads a field of a reply through
   `any`. Both checks share one run of the compiler. bin/check-page starts it.

   node bin/page_fields.mjs DIRECTORY     the directory has node_modules/typescript

   tsc accepts every field of `any`, so it would not notice a renamed field there. A value without a type could be
   anything, so this check goes by the field's name. */

import { createRequire } from "node:module";
import { relative, resolve } from "node:path";

const ts = createRequire(resolve(process.argv[2], "package.json"))("typescript");

/** Elements and widgets have these fields too, and the page gives them no types. */
const OF_ELEMENTS = new Set(["children", "hidden", "label", "node", "open", "target", "title", "value"]);

/** These are never replies: a caught error, and the data attributes of an element. */
const OTHER_OBJECTS = /^error\b|\.dataset$/;

const config = ts.getParsedCommandLineOfConfigFile("tsconfig.json", {}, ts.sys);
const program = ts.createProgram(config.fileNames, config.options);
const checker = program.getTypeChecker();
const fields = replyFields();

reportTypeErrors();
for (const file of program.getSourceFiles()) {
  if (!file.isDeclarationFile) visit(file);
}

function reportTypeErrors() {
  const errors = [...config.errors, ...ts.getPreEmitDiagnostics(program)];
  if (errors.length === 0) return;
  console.log(ts.formatDiagnostics(errors, ts.createCompilerHost(config.options)).trimEnd());
  process.exitCode = 1;
}

function replyFields() {
  const namespace = checker.resolveName("Schema", undefined, ts.SymbolFlags.Namespace, false);
  const replies = checker.getExportsOfModule(namespace).filter((schema) => !schema.name.endsWith("Parameters"));
  const names = replies.flatMap((schema) => [...(schema.members?.keys() ?? [])]);
  return new Set(names.filter((name) => !OF_ELEMENTS.has(name)));
}

function visit(node) {
  const name = (node.propertyName ?? node.name)?.text;
  if (fields.has(name) && isUntypedRead(node, name)) report(node, name);
  ts.forEachChild(node, visit);
}

function isUntypedRead(node, name) {
  if (ts.isPropertyAccessExpression(node)) {
    const isMethod = ts.isCallExpression(node.parent) && node.parent.expression === node;
    return !isMethod && !OTHER_OBJECTS.test(node.expression.getText()) && isAny(node.expression);
  }
  if (!ts.isBindingElement(node) || !ts.isObjectBindingPattern(node.parent) || node.dotDotDotToken) return false;
  // For a parameter such as `{ name }` without a type, tsc makes up a field that is declared nowhere.
  const field = checker.getTypeAtLocation(node.parent).getProperty(name);
  const isMadeUp = field && !field.declarations && !ts.getJSDocType(node.parent.parent);
  return isAny(node.parent) || Boolean(isMadeUp);
}

function isAny(node) {
  return Boolean(checker.getTypeAtLocation(node).flags & ts.TypeFlags.Any);
}

function report(node, name) {
  const file = node.getSourceFile();
  const { line } = file.getLineAndCharacterOfPosition(node.getStart());
  console.log(`${relative(".", file.fileName)}:${line + 1}: "${name}" is read from a value without a type`);
  process.exitCode = 1;
}
