import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { stamp } from "holdfast-client";

const { stamps, refused, claims } = JSON.parse(readFileSync(new URL("../../conformance/testdata/stamps.json", import.meta.url), "utf8"));

test("stamps agree with the shared vectors", () => {
  for (const { token, low, high, value } of stamps) assert.deepEqual(stamp(token), { low, high, value });
  for (const { token, kind } of refused) assert.throws(() => stamp(token), { code: "refused", kind }, token);
  for (const { name, stored, offered, admitted } of claims) {
    const [mark, { low, high, value }] = [stamp(stored).value, stamp(offered)];
    assert.equal(mark === value || (low <= mark && mark <= high), admitted, name);
  }
});

test("text that the service cannot have issued has no stamp", () => {
  const token = `9@${"5b".repeat(16)}.00000000000000a1.x0.lock`;
  const changes = [[/@.*/, ""], ["9@", `${2n ** 63n}@`], [/5b/g, "00"], ["x0", "x00"], ["x0", `x${2 ** 32}`]];
  for (const name of ["%61", "%FF", "%0A", "a".repeat(513)]) changes.push(["lock", name]);
  for (const [from, to] of changes) assert.throws(() => stamp(token.replace(from, to)), { kind: "malformed" }, to);
  assert.throws(() => stamp(9n), { code: "invalid" });
});
