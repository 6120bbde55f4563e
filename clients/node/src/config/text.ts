// Reads settings and small files in the spellings that the holdfast command accepts.
import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { homedir } from "node:os";
import { resolve } from "node:path";
import { legacyHookDecode } from "@exodus/bytes/encoding-lite.js";

const quotes = ['""', "''", "“”", "‘’"];

/** Removes white space and invisible characters from both ends. */
export function trim(text: string): string {
  // Without the lookbehind, a long run of spaces inside the text would take quadratic time.
  return text.replace(/^[\s\p{Cf}]+|(?<![\s\p{Cf}])[\s\p{Cf}]+$/gu, "");
}

/** Like {@link trim}, and also removes the enclosing quotes that env files leave. */
export function clean(raw: string): string {
  const text = trim(raw);
  const quoted = quotes.some((pair) => text.startsWith(pair.charAt(0)) && text.indexOf(pair.charAt(1), 1) === text.length - 1);
  return quoted ? trim(text.slice(1, -1)) : text;
}

/** Returns an environment variable unless it is blank. An env file may have left a byte order mark in its name. */
export function variable(name: string): string | undefined {
  const value = process.env[name] ?? Object.entries(process.env).find(([key]) => trim(key) === name)?.[1];
  return value !== undefined && clean(value) !== "" ? value : undefined;
}

/** Returns an absolute path with `~`, `$NAME` and `${NAME}` expanded, unless the path exists as written. */
export function expandPath(raw: string): string {
  return resolve(expand(raw));
}

/** Like {@link expandPath} for a file with a secret. It refuses, and does not show, what may be the secret itself. */
export function expandSecretPath(raw: string): string {
  const advice = "want the path of a file, not the secret itself";
  let path;
  try {
    path = expand(raw);
  } catch (error) {
    if (!mayBeSecret(raw)) throw error;
  }
  if (path === undefined) throw new Error(`the value names no file, or has a variable that is not set: ${advice}`);
  if (mayBeSecret(path)) throw new Error(`(not shown): ENOENT: no such file or directory: ${advice}`);
  return resolve(path);
}

/** Reports whether nothing shows that a text is a path. Base64 has slashes too. */
function mayBeSecret(raw: string): boolean {
  const firstDirectory = /^[/\\]*[^/\\]+[/\\]/.exec(clean(raw))?.[0] ?? "";
  return !existsSync(raw) && !existsSync(firstDirectory) && !/^(~|\$[A-Z_][A-Z0-9_]*|\$\{\w+\})[/\\]/.test(clean(raw));
}

function expand(raw: string): string {
  const literal = [raw, clean(raw)].find((path) => existsSync(path));
  if (literal !== undefined) return literal;
  const expanded = clean(raw).replace(/\$(?:[A-Za-z_]\w*|\{[A-Za-z_]\w*\})/g, (reference) => {
    const name = reference.replace(/[${}]/g, "");
    const value = variable(name);
    if (value === undefined) throw new Error(`the variable ${name} is not set, or is empty`);
    return clean(value);
  });
  return expanded.replace(/^~(?=$|[/\\])/, () => homedir());
}

/** Reads a file or pipe of at most `limit` bytes. */
export function readBytes(path: string, limit: number): Buffer {
  // Every keepalive reads the credentials, and large buffers would cause frequent garbage collections.
  let buffer = Buffer.allocUnsafeSlow(Math.min(4096, limit + 1));
  const fd = openSync(path, "r");
  try {
    for (let length = 0; length <= limit; ) {
      if (length === buffer.length) buffer = Buffer.concat([buffer], Math.min(8 * length, limit + 1));
      const count = readSync(fd, buffer, length, buffer.length - length, null);
      if (count === 0) return buffer.subarray(0, length);
      length += count;
    }
    throw new Error(`the file is longer than ${limit} bytes`);
  } finally {
    closeSync(fd);
  }
}

/** Decodes UTF-8, or UTF-16 with a byte order mark. */
export function decodeText(data: Buffer): string {
  const text = legacyHookDecode(data, "utf-8");
  // U+FFFE begins UTF-16 of the other byte order.
  if (text.includes("\0") || text.includes("\ufffe")) {
    throw new Error("the file is binary, mixes encodings, or is UTF-16 without a byte order mark: save it as UTF-8");
  }
  return text;
}
