// Collects the licences of the packages that the build embeds.
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";

const permittedLicences = ["MIT", "ISC"];

/** Returns the notices for the packages among a bundle's input files. */
export function noticesOf(inputs) {
  const directories = new Set(inputs.flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []));
  const notices = [...directories].sort().map((directory) => {
    const { name, version, license } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
    if (!permittedLicences.includes(license)) throw new Error(`${name} has the licence ${license}: want ${permittedLicences.join(" or ")}`);
    return `==== ${name} ${version} (${license}) ====\n\n${licenceText(directory)}\n`;
  });
  return ["This package embeds a PostgreSQL driver, a text decoder and a cron parser, which consist of the packages below.\n", ...notices].join("\n");
}

/** Some packages have their licence only at the end of their README. */
function licenceText(directory) {
  const read = (pattern) => readdirSync(directory).filter((name) => pattern.test(name)).map((name) => readFileSync(join(directory, name), "utf8"))[0];
  const text = read(/^licen[cs]e/i) ?? /^#+ licen[cs]e$(.*)/ims.exec(read(/^readme/i) ?? "")?.[1];
  if (!/copyright/i.test(text ?? "")) throw new Error(`${directory} has no licence text`);
  return text.trim();
}
