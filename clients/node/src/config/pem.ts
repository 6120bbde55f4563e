import { X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import tls from "node:tls";
import { decodeText } from "./text.js";

const block = /-----BEGIN ([A-Z0-9 ]{1,64})-----(.*?)-----END \1-----/gs;

/** Where Linux distributions and the BSDs keep their trusted authorities. */
const systemBundles = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/ssl/cert.pem",
];

/** Returns the blocks of a PEM file in canonical form. OpenSSL would silently skip those that it cannot read. */
function pemBlocks(data: Buffer): { type: string; pem: string }[] {
  if (data[0] === 0x30 && (data[1] ?? 0) > 0x80) {
    throw new Error("the file is binary DER or PKCS #12: convert it to PEM with openssl");
  }
  // After UTF-16, a plain block would become garbage, and be overlooked.
  if (data.includes(0) && data.includes("-----BEGIN")) throw new Error("the file mixes encodings: save it as UTF-8");
  const text = decodeText(data).replace(/^[ \t\ufeff]*#.*/gm, "");
  if (/-----(BEG|END)/.test(text.replace(block, ""))) throw new Error("a PEM block is damaged: its BEGIN or END line is missing");
  return Array.from(text.matchAll(block), ([, type = "", body = ""]) => {
    if (type.includes("ENCRYPTED") || body.includes("ENCRYPTED")) throw new Error("the key is encrypted: decrypt it with openssl");
    const base64 = body.replace(/\\[nr]|\s/g, "");
    if (!/^[A-Za-z0-9+/]+=*$/.test(base64)) throw new Error("a PEM block is damaged: its content is not valid base64");
    return { type, pem: `-----BEGIN ${type}-----\n${base64.replace(/.{1,64}/g, "$&\n")}-----END ${type}-----\n` };
  });
}

/** Returns all certificates of a PEM file, at least one. */
export function parseCertificates(data: Buffer): string {
  const blocks = pemBlocks(data);
  const unsupported = blocks.find(({ type }) => / CERTIFICATE$|^PKCS7$|^CMS$/.test(type));
  if (unsupported) throw new Error(`a PEM block has the type ${unsupported.type}: convert it to CERTIFICATE with openssl`);
  const certificates = blocks.filter(({ type }) => type === "CERTIFICATE");
  if (certificates.length === 0) throw new Error("no certificate found: want PEM with a CERTIFICATE block");
  return certificates.map(({ pem }) => new X509Certificate(pem).toString()).join("");
}

/** Returns the private key of a PEM file. */
export function parseKey(data: Buffer): string {
  const key = pemBlocks(data).find(({ type }) => type.endsWith("PRIVATE KEY"));
  if (!key) throw new Error("no private key found: want PEM with a PRIVATE KEY block");
  return key.pem;
}

/** Clients share this copy of the text, which is large. */
let lastAuthorities = "";

/** Returns the authorities that the operating system trusts. By default Node.js uses only its own list. */
export function systemAuthorities(): string {
  const read = (path: string | undefined): string[] => (path && existsSync(path) ? [readFileSync(path, "utf8")] : []);
  const bundle = read(process.env.SSL_CERT_FILE || systemBundles.find((path) => existsSync(path)));
  const authorities = [
    ...(bundle.length > 0 ? bundle : tls.rootCertificates),
    ...tls.getCACertificates("system"), // includes the stores of macOS and Windows
    ...read(process.env.NODE_EXTRA_CA_CERTS),
  ].join("\n");
  if (authorities !== lastAuthorities) lastAuthorities = authorities;
  return lastAuthorities;
}
