import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { transformSync } from "esbuild";
import { ormDir } from "./orms.mjs";
import { packageDir, run, temporaryDirectory } from "./processes.mjs";

export const repositoryDir = join(packageDir, "../..");

/** Returns the code blocks of a Markdown file. */
export function examplesOf(path) {
  const page = readFileSync(resolve(repositoryDir, path), "utf8");
  return Array.from(page.matchAll(/^```[jt]s\n(.*?)^```$/gms), ([, code]) => code);
}

/** Returns the block after an example of a Markdown file if it shows output, or else "". */
export function outputOf(path, example) {
  const [, rest = ""] = readFileSync(resolve(repositoryDir, path), "utf8").split(`\n${example}\`\`\`\n`);
  const [, language, text] = /^```(\w+)\n(.*?)^```$/ms.exec(rest) ?? [];
  return language === "text" ? text : "";
}

/** Hides the numbers of tokens, which depend on the server's earlier grants. */
export const withoutTokens = (output) => output.replace(/token \d+/g, "token N");

/** Lifts Prisma's timeouts, which a stall of a busy machine can exceed. */
export function patient(code) {
  return code.replace("new PrismaClient({", "$& transactionOptions: { maxWait: 120_000, timeout: 120_000 },");
}

/** Reports whether an example continues Prisma's. One that creates a client, or begins with a title, stands alone. */
export const isContinuation = (code) => !code.includes("new Client(") && !code.startsWith("// ");

/** Joins Prisma's example and its continuations, each in a block of its own. */
export function continuedProgram(examples) {
  const imports = /^import .*\n/gm;
  const prisma = examples.find((code) => code.includes("new PrismaClient"));
  const continuations = examples.filter(isContinuation);
  const [setup, ending] = patient(prisma).split(/^(?=await pool\.end)/m);
  const blocks = continuations.map((code) => `{\n${code.replace(imports, "")}}\n`);
  return [...new Set(continuations.flatMap((code) => code.match(imports) ?? [])), setup, ...blocks, ending].join("");
}

export const compiled = (code) => transformSync(code, { loader: "ts", target: "node26" }).code;

/** A user's project, outside the checkout. */
export class Project {
  dir = temporaryDirectory();

  /** Installs the package with one command, from anything that npm accepts. */
  async install(source) {
    this.write("package.json", "{}");
    await run("npm", ["install", "--prefer-offline", "--no-audit", "--no-fund", source], { cwd: this.dir, timeout: 0 });
    this.link(packageDir, ["@types/node"]);
    this.link(ormDir, ["@prisma/adapter-pg", "@prisma/client", "@types/pg", "drizzle-orm", "knex", "kysely", "mysql2", "pg", "postgres", "sequelize", "typeorm"]);
    return this;
  }

  /** Puts a tarball of the present build, which other tests are using, into the project. It returns its path from there. */
  async pack() {
    const packed = await run("npm", ["pack", "--json", "--ignore-scripts", "--pack-destination", this.dir], { cwd: packageDir });
    return `./${JSON.parse(packed)[0].filename}`;
  }

  async installTarball() {
    return this.install(await this.pack());
  }

  /** Makes packages that are installed elsewhere available. */
  link(from, names) {
    for (const name of names) {
      const path = join(this.dir, "node_modules", name);
      mkdirSync(dirname(path), { recursive: true });
      symlinkSync(join(from, "node_modules", name), path);
    }
  }

  write(name, text) {
    writeFileSync(join(this.dir, name), text);
  }

  /** Runs a script, which must exit by itself. */
  run(name, text, env) {
    this.write(name, text);
    return run(process.execPath, [name], { cwd: this.dir, env: { NODE_TEST_CONTEXT: undefined, ...env } });
  }
}

/** Creates the tables that the examples use, of which only `account` has a guard. */
export async function createExampleTables(postgres) {
  await postgres.pool.query(`
    CREATE TABLE invoice (id int PRIMARY KEY, paid boolean);
    INSERT INTO invoice VALUES (1, false);
    CREATE TABLE account (id int PRIMARY KEY, balance int);
    INSERT INTO account VALUES (7, 100), (9, 0)`);
  await postgres.install();
  await postgres.install("--table", "account", "--lock-template", "account/{id}");
}
