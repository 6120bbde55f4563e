import * as holdfast from "../../dist/index.mjs";
import scenario from "./scenario.cjs";

await scenario.holdAndRelease(holdfast, process.argv[2]);
// The process must exit by itself, and end this session.
await new holdfast.Client({ ...scenario.options, ttlMs: 3_600_000 }).acquire(process.argv[2]);
console.log("done");
