import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { packageDir, run, temporaryDirectory } from "./processes.mjs";
import { repositoryDir } from "./project.mjs";

export const git = (...args) => run("git", args, { cwd: repositoryDir });

/** Returns a directory with a release's pages and its built client. */
export async function checkOut(release) {
  const tree = temporaryDirectory();
  await git("archive", "--output", join(tree, "release.tar"), release, "clients/node", "docs/*typescript*.md");
  await run("tar", ["-xf", "release.tar"], { cwd: tree });
  symlinkSync(join(packageDir, "node_modules"), join(tree, "node_modules"));
  await run(process.execPath, ["scripts/build.mjs", "--no-types"], { cwd: join(tree, "clients/node") });
  return tree;
}
