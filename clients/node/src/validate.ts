import { InvalidError } from "./errors.js";

const maxLockNameBytes = 512;
const maxTextBytes = 256;
const maxQuotedLength = 120;
const plainLockName = /^[ -~]{1,512}$/;
const forbiddenInLockName = /[\p{Cc}\p{Cs}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/u;

/** Returns the error for an argument that is not what `want` describes. */
export function invalid(name: string, value: unknown, want: string): InvalidError {
  return new InvalidError(`${name} is ${describe(value)}: want ${want}`);
}

/** Like {@link invalid} where a string is wanted. If the value is one, `cause` says what is wrong with it. */
export function invalidText(name: string, value: unknown, cause: string, want: string): InvalidError {
  if (typeof value !== "string" || value === "") return invalid(name, value, want);
  return new InvalidError(`${name} ${cause}: want ${want}`);
}

/** Refuses a string of over `maxBytes`. Call it before anything that would search or show the string. */
export function checkSize(name: string, value: unknown, maxBytes: number): void {
  const bytes = typeof value === "string" ? Buffer.byteLength(value) : 0;
  if (bytes > maxBytes) throw new InvalidError(`${name} has ${bytes} bytes: want at most ${maxBytes}`);
}

/** Quotes the caller's text for a message, or its beginning if it is long. */
export function quote(value: unknown): string {
  const text = String(value);
  if (text.length <= maxQuotedLength) return JSON.stringify(text);
  return `${JSON.stringify(text.slice(0, maxQuotedLength))}… (${Buffer.byteLength(text)} bytes)`;
}

/** Names the first character that `forbidden` matches, as in U+000A. */
export function findForbidden(text: string, forbidden: RegExp): string | undefined {
  const codePoint = forbidden.exec(text)?.[0].codePointAt(0);
  return codePoint === undefined ? undefined : `U+${codePoint.toString(16).toUpperCase().padStart(4, "0")}`;
}

/** Names only the type of a value that could be a secret in the wrong place. */
function describe(value: unknown): string {
  if (value === null || ["undefined", "boolean", "number"].includes(typeof value)) return `${value as number}`;
  if (value === "") return "empty";
  return typeof value === "object" ? `of type ${value.constructor?.name ?? "Object"}` : `a ${typeof value}`;
}

/** Refuses unknown options, so that a misspelled one is not silently ignored. */
export function checkKeys(name: string, options: unknown, known: readonly string[]): void {
  if (typeof options !== "object" || options === null || Array.isArray(options)) throw invalid(name, options, "an object");
  for (const [key, value] of Object.entries(options)) {
    if (value !== undefined && !known.includes(key)) {
      throw new InvalidError(`${name} has the unknown property ${quote(key)}: want ${known.join(", ")}`);
    }
  }
}

/** Checks an optional duration, and rounds it up to whole milliseconds. */
export function checkDuration(name: string, value: unknown, min: number, max: number): number | undefined {
  if (value === undefined) return undefined;
  if (typeof value === "number" && value >= min && value <= max) return Math.ceil(value);
  throw invalid(name, value, `a number of milliseconds, ${max === Infinity ? `${min} or more` : `from ${min} to ${max}`}`);
}

/** Checks an optional count. */
export function checkCount(name: string, value: unknown, max: number): number | undefined {
  if (value === undefined || (typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= max)) return value;
  throw invalid(name, value, `a whole number from 1 to ${max}`);
}

/** Checks an optional flag. */
export function checkFlag(name: string, value: unknown): boolean {
  if (value === undefined || typeof value === "boolean") return value ?? false;
  throw invalid(name, value, "true or false");
}

/** Checks a required function. */
export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== "function") throw invalid(name, value, "a function");
  if (Object.prototype.toString.call(value).endsWith("GeneratorFunction]")) {
    throw new InvalidError(`${name} is a generator, whose body would not be run: want a plain or async function`);
  }
}

/** Checks a short text, such as a label. */
export function checkText(name: string, value: unknown): string {
  if (typeof value !== "string") throw invalid(name, value, `a string of at most ${maxTextBytes} bytes`);
  checkSize(name, value, maxTextBytes);
  const forbidden = findForbidden(value, /[\p{Cc}\p{Cs}]/u);
  if (forbidden) throw new InvalidError(`${name} contains ${forbidden}: want no control or incomplete characters`);
  return value;
}

/** Applies the service's rules for lock names. */
export function checkLockName(name: unknown): string {
  if (typeof name !== "string" || name === "") throw invalid("the lock name", name, `a string of 1 to ${maxLockNameBytes} bytes`);
  if (plainLockName.test(name)) return name;
  checkSize("the lock name", name, maxLockNameBytes);
  const forbidden = findForbidden(name, forbiddenInLockName);
  if (forbidden) {
    throw new InvalidError(`lock name ${JSON.stringify(name)} contains ${forbidden}: want no control, invisible or incomplete characters`);
  }
  if (name !== name.normalize("NFC")) {
    throw new InvalidError(`lock name ${JSON.stringify(name)} is not in Unicode normal form C: call normalize() on it`);
  }
  return name;
}
