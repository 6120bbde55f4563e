import { join } from "node:path";
import { run, temporaryDirectory } from "./processes.mjs";

/** Creates a certificate for 127.0.0.1, signed by `authority`, or else an authority. */
export async function createCertificate(name, authority) {
  const dir = temporaryDirectory();
  const files = { certFile: join(dir, "cert.pem"), keyFile: join(dir, "key.pem") };
  const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", files.keyFile];
  const extensions = authority
    ? ["basicConstraints=CA:FALSE", "subjectAltName=IP:127.0.0.1", "extendedKeyUsage=serverAuth,clientAuth"]
    : ["basicConstraints=critical,CA:TRUE", "keyUsage=keyCertSign"];
  await run("openssl", [
    ...["req", "-x509", "-config", "/dev/null", "-days", "365", "-subj", `/CN=${name}`, "-out", files.certFile, ...key],
    ...(authority ? ["-CA", authority.certFile, "-CAkey", authority.keyFile] : []),
    ...extensions.flatMap((extension) => ["-addext", extension]),
  ]);
  return files;
}
