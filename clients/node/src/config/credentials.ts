import { X509Certificate, createHash, createPrivateKey } from "node:crypto";
import { statSync } from "node:fs";
import { monotonicMs } from "../clock.js";
import { InvalidError, messageOf } from "../errors.js";
import { parseCertificates, parseKey } from "./pem.js";
import { clean, decodeText, readBytes, trim } from "./text.js";

/** What a client presents and trusts. TLS is on if `ca` is set. */
export interface Credentials {
  token?: string;
  ca?: string;
  cert?: string;
  key?: string;
  /** Identifies the content of the files, so that it is parsed only when it changes. */
  digest?: string;
}

/** A part of the credentials that a file can hold. */
export type CredentialPart = "token" | "ca" | "cert" | "key";

/** A file that holds one part of the credentials. */
export interface CredentialFile {
  readonly part: CredentialPart;
  /** The option or variable that named the file. */
  readonly setting: string;
  readonly path: string;
}

/** Credentials and the files to follow, in a form that can be sent to another thread. */
export interface CredentialSource {
  readonly credentials: Credentials;
  readonly files: readonly CredentialFile[];
}

const maxFileBytes = 1 << 20;
const rereadMs = 1000;
const retryRejectedMs = 10_000;

/** The parser of each part. */
export const parsers = { token: parseTokenFile, ca: parseCertificates, cert: parseCertificates, key: parseKey };

/** Checks that a token fits in a header. Errors never show it. */
export function checkToken(token: string): string {
  if (!/^[!-~]+$/.test(token)) throw new Error("the token is empty, or contains white space, a control or a non-ASCII character");
  return token;
}

function parseTokenFile(data: Buffer): string {
  const [line, ...others] = decodeText(data)
    .split(/[\r\n]/)
    .map(trim)
    .filter((text) => text !== "" && !text.startsWith("#"));
  if (line === undefined) throw new Error("the file contains no token: want a line TOKEN or NAME:TOKEN");
  if (others.length > 0) throw new Error("the file contains several tokens: want a file with only your own");
  const entry = clean(line); // Quotes may enclose the line, or only its token.
  return checkToken(clean(entry.slice(entry.indexOf(":") + 1)));
}

/** Reads the files for the first time. Pipes are not followed, because they can be read only once. */
export function loadCredentials(given: Credentials, files: readonly CredentialFile[]): CredentialSource {
  const contents = readFiles(files);
  const followed = contents.filter(({ file }) => statSync(file.path).isFile());
  return { credentials: { ...parseFiles(given, contents), digest: digestOf(followed) }, files: followed.map(({ file }) => file) };
}

interface FileContent {
  readonly file: CredentialFile;
  readonly data: Buffer;
}

/** Reports a failure of `action` as a problem of the file. */
function inFile<T>({ setting, path }: CredentialFile, action: () => T): T {
  try {
    return action();
  } catch (cause) {
    throw new InvalidError(`${setting}: ${path}: ${messageOf(cause)}`, { cause });
  }
}

function readFiles(files: readonly CredentialFile[]): FileContent[] {
  return files.map((file) => ({ file, data: inFile(file, () => readBytes(file.path, maxFileBytes)) }));
}

function digestOf(contents: readonly FileContent[]): string {
  return contents.map(({ data }) => createHash("sha256").update(data).digest("base64")).join();
}

function parseFiles(base: Credentials, contents: readonly FileContent[]): Credentials {
  const credentials = { ...base };
  for (const { file, data } of contents) credentials[file.part] = inFile(file, () => parsers[file.part](data));
  if (credentials.cert && credentials.key) checkKeyPair(credentials.cert, credentials.key);
  return credentials;
}

function checkKeyPair(cert: string, key: string): void {
  try {
    if (new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) return;
  } catch (cause) {
    throw new InvalidError(`the client's private key is damaged: ${messageOf(cause)}`, { cause });
  }
  throw new InvalidError("the client's private key does not belong to its certificate");
}

/**
 * Follows the rotation of credential files. The previous credentials stay in use
 * while the files are unusable, or while the servers do not accept the new ones yet.
 */
export class RotatingCredentials {
  readonly #files: readonly CredentialFile[];
  readonly #warn: (message: string) => void;
  #latest: Credentials;
  #accepted: Credentials;
  /** Of the content that was last parsed, even if that failed. */
  #digest: string | undefined;
  #rereadAt = 0;
  #avoidLatestUntil = 0;
  #lastWarning = "";

  constructor(source: CredentialSource, warn: (message: string) => void) {
    this.#files = source.files;
    this.#latest = this.#accepted = source.credentials;
    this.#digest = source.credentials.digest;
    this.#warn = warn;
  }

  /** Returns the state from which another thread can continue. */
  source(): CredentialSource {
    return { credentials: this.#accepted, files: this.#files };
  }

  /** Returns the credentials for the next call. */
  current(): Credentials {
    if (this.#files.length === 0) return this.#latest;
    const time = monotonicMs();
    if (time >= this.#rereadAt) this.#reread();
    return time < this.#avoidLatestUntil ? this.#accepted : this.#latest;
  }

  /** Returns other credentials to try after a rejection, if there are any. */
  alternativeTo(rejected: Credentials): Credentials | undefined {
    this.#reread();
    return [this.#latest, this.#accepted].find((credentials) => credentials !== rejected);
  }

  /** Has `current` return these credentials, after the others were rejected. The latest are tried again later. */
  prefer(credentials: Credentials): void {
    this.#avoidLatestUntil = credentials === this.#latest ? 0 : monotonicMs() + retryRejectedMs;
  }

  /** Records that a server has checked and accepted credentials. */
  confirm(credentials: Credentials): void {
    if (credentials === this.#latest) this.#accepted = credentials;
  }

  #reread(): void {
    this.#rereadAt = monotonicMs() + rereadMs;
    try {
      const contents = readFiles(this.#files);
      const digest = digestOf(contents);
      if (digest === this.#digest) return;
      this.#digest = digest;
      const next = { ...parseFiles(this.#latest, contents), digest };
      this.#lastWarning = "";
      if (this.#files.some(({ part }) => next[part] !== this.#latest[part])) {
        this.#latest = next;
        this.#avoidLatestUntil = 0;
      } else {
        this.#latest.digest = digest;
      }
    } catch (error) {
      const warning = `${messageOf(error)}; the previous credentials stay in use`;
      if (warning !== this.#lastWarning) this.#warn(warning);
      this.#lastWarning = warning;
    }
  }
}
