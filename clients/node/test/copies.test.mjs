// Next.js gives pages and routes separate copies of the package, which share one client through globalThis.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as first from "holdfast-client";
import { TestService } from "holdfast-client/testing";
import * as second from "../dist/bundler.mjs";

const names = Object.keys(first).filter((name) => name.endsWith("Error"));

test("an error belongs to the same classes in each copy", () => {
  assert.notEqual(first.BusyError, second.BusyError);
  for (const name of names) {
    const error = new first[name]("a", "expired");
    for (const other of names) {
      const wanted = Object.prototype.isPrototypeOf.call(first[other].prototype, error);
      assert.deepEqual([error instanceof first[other], error instanceof second[other]], [wanted, wanted], `${name} instanceof ${other}`);
    }
  }
});

test("a user's subclass has only its own instances, and foreign errors match nothing", () => {
  class Own extends second.BusyError {}
  class Sibling extends second.BusyError {}
  class Narrower extends Own {}
  assert.ok(new Narrower("a") instanceof Own && new Own("a") instanceof first.BusyError);
  for (const other of [new first.BusyError("a"), new second.BusyError("a"), new Sibling("a")]) assert.equal(other instanceof Own, false);
  class BusyError extends Error {
    name = "BusyError";
    code = "busy";
  }
  for (const foreign of [new BusyError(), { ...new first.BusyError("a") }, Object.create(null), null, undefined, "busy", 7]) {
    assert.equal(foreign instanceof first.BusyError || foreign instanceof first.HoldfastError, false);
  }
});

test("lead campaigns again after another copy's gate has refused its token", async () => {
  const refusal = new second.RefusedError("stale", "refused");
  const terms = [() => Promise.reject(new Error("wrapped", { cause: refusal })), () => "second"];
  assert.equal(await new TestService().client().lead("a", () => terms.shift()()), "second");
  assert.equal(first.refusalOf(refusal), refusal);
});
