// Prints the public names and arguments of the TypeScript package, one fact per line.
// See surface_test.go for the comparison.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import process from "node:process";
import { URL, fileURLToPath } from "node:url";

/** @import { Signature, Symbol as TsSymbol, Type } from "typescript" */

const packageDir = fileURLToPath(new URL("../../../clients/node/", import.meta.url));
/** @type {typeof import("typescript")} */
const ts = createRequire(packageDir)("typescript");

const config = ts.parseJsonConfigFileContent(ts.readConfigFile(`${packageDir}tsconfig.json`, ts.sys.readFile).config, ts.sys, packageDir);
const program = ts.createProgram([`${packageDir}src/index.ts`], config.options);
const checker = program.getTypeChecker();

/** Programs only receive these interfaces, so a new member of one breaks nothing. */
const results = ["Holder"];
/** @type {Set<string>} */
const facts = new Set();

/** @param {TsSymbol | undefined} symbol */
function isOurs(symbol) {
  return symbol?.declarations?.some((declaration) => declaration.getSourceFile().fileName.startsWith(`${packageDir}src/`)) ?? false;
}

/**
 * Returns the public members that the package declares, with their names.
 * @param {Type} type
 * @returns {[string, TsSymbol][]}
 */
function membersOf(type) {
  const hidden = ts.ModifierFlags.Private | ts.ModifierFlags.Protected;
  return checker
    .getPropertiesOfType(type)
    .filter((member) => isOurs(member) && !member.declarations?.some((declaration) => ts.getCombinedModifierFlags(declaration) & hidden))
    .filter((member) => !member.name.startsWith("#"))
    .map((member) => [member.name.replace(/^__@(\w+)@\d+$/, "[Symbol.$1]"), member]);
}

/**
 * Describes a type by its structure, so that it may be given a name or lose a private one.
 * @param {string} name
 * @param {Type} type
 * @param {boolean} input - Whether programs supply values of this type.
 * @param {Type[]} outer - The types that contain this one.
 */
function describeType(name, type, input, outer = []) {
  if (outer.includes(type)) return;
  for (const part of type.isUnion() ? type.types : [type]) {
    if (part.isStringLiteral()) facts.add(`${name} can be "${part.value}"`);
    if (!(part.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) || part.getSymbol()?.flags === ts.SymbolFlags.Class) continue;
    const supplied = input && !results.includes(part.getSymbol()?.name ?? "");
    for (const [key, member] of membersOf(part)) {
      facts.add(`${name} has ${key}`);
      if (supplied && !(member.flags & ts.SymbolFlags.Optional)) facts.add(`${name} requires ${key}`);
      const memberType = checker.getTypeOfSymbol(member);
      if (member.flags & ts.SymbolFlags.Method) describeCalls(`${name}.${key}`, memberType.getCallSignatures(), false);
      else describeType(`${name}.${key}`, memberType, supplied, [...outer, type]);
    }
  }
}

/**
 * Lists each accepted list of arguments, so that a new overload or optional argument only adds facts.
 * @param {string} name
 * @param {readonly Signature[]} signatures
 * @param {boolean} withTypes - Whether to describe the arguments too.
 */
function describeCalls(name, signatures, withTypes) {
  for (const { parameters } of signatures) {
    const optional = parameters.map(({ valueDeclaration: d }) => d !== undefined && ts.isParameter(d) && (checker.isOptionalParameter(d) || !!d.dotDotDotToken));
    for (let count = optional.lastIndexOf(false) + 1; count <= parameters.length; count++) {
      facts.add(`${name} takes (${parameters.slice(0, count).map((parameter) => parameter.name).join(", ")})`);
    }
    for (const parameter of withTypes ? parameters : []) describeType(`${name}(${parameter.name})`, checker.getTypeOfSymbol(parameter), true);
  }
}

/**
 * @param {string} name
 * @param {Type} type - Of the instances, or of the class itself for its static members.
 */
function describeMembers(name, type) {
  for (const [key, member] of membersOf(type)) {
    const memberType = checker.getTypeOfSymbol(member);
    facts.add(`${name} has ${key}`);
    if (member.flags & ts.SymbolFlags.Method) describeCalls(`${name}.${key}`, memberType.getCallSignatures(), true);
    else describeType(`${name}.${key}`, memberType, false);
  }
}

/**
 * @param {string} name
 * @param {Type} type
 */
function describeBases(name, type) {
  for (const base of type.getBaseTypes() ?? []) {
    facts.add(`${name} extends ${base.symbol.name}`);
    describeBases(name, base);
  }
}

/** @param {TsSymbol} exported */
function describeExport(exported) {
  const { name } = exported;
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  const isValue = symbol.flags & ts.SymbolFlags.Value && !exported.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration);
  if (isValue) {
    const value = checker.getTypeOfSymbol(symbol);
    facts.add(`${name} value`);
    describeCalls(name, value.getCallSignatures(), true);
    describeCalls(`new:${name}`, value.getConstructSignatures(), true);
    describeMembers(`static:${name}`, value);
  }
  if (!(symbol.flags & ts.SymbolFlags.Type)) return;
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  facts.add(`${name} type`);
  if (symbol.flags & ts.SymbolFlags.Class) {
    describeBases(name, type);
    describeMembers(name, type);
  } else {
    describeType(name, type, true);
  }
}

const index = program.getSourceFile(`${packageDir}src/index.ts`);
const module = index && checker.getSymbolAtLocation(index);
if (!module) throw new Error("src/index.ts is not a module");
checker.getExportsOfModule(module).forEach(describeExport);

/** @type {{ name: string, exports: Record<string, string | object> }} */
const manifest = JSON.parse(readFileSync(`${packageDir}package.json`, "utf8"));
for (const [path, target] of Object.entries(manifest.exports)) {
  for (const condition of typeof target === "string" ? ["default"] : Object.keys(target)) facts.add(`${manifest.name} exports ${path} for ${condition}`);
}
process.stdout.write([...facts].sort().join("\n") + "\n");
