// A function cannot be sent to the worker, so the worker asks the client's thread to call it, by its ID.
import { stringProperty } from "../errors.js";
import { CallError } from "../rpc/call-error.js";

/** Returns the current password of the engine's role. */
export type PasswordFunction = () => string | PromiseLike<string>;

const ids = new WeakMap<PasswordFunction, number>();
const functions = new Map<number, WeakRef<PasswordFunction>>();
const collected = new FinalizationRegistry<number>((id) => functions.delete(id));
let nextId = 0;

/** Returns the ID of a function, which is valid while its client refers to it. */
export function passwordIdOf(password: PasswordFunction): number {
  let id = ids.get(password);
  if (id === undefined) {
    id = nextId++;
    ids.set(password, id);
    functions.set(id, new WeakRef(password));
    collected.register(password, id);
  }
  return id;
}

/** Calls a password function. It rejects with a `CallError`. */
export async function currentPassword(id: number): Promise<string> {
  let password: unknown;
  try {
    password = await functions.get(id)?.deref()?.();
  } catch (error) {
    // The message is left out, because that of a parser quotes the secret.
    const cause = [stringProperty(error, "name") ?? "an exception", stringProperty(error, "code")].filter(Boolean).join(" ");
    throw new CallError("unavailable", `the password function failed with ${cause}`);
  }
  if (typeof password === "string" && password !== "" && !password.includes("\0")) return password;
  throw new CallError("invalid", "the password function returned no password: want a string that is not empty");
}
