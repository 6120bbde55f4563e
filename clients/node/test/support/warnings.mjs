import { on } from "node:events";

/** Resolves to the next warning of this process that matches. Call it before the cause. */
export async function warning(pattern) {
  for await (const [{ message }] of on(process, "warning")) {
    if (pattern.test(message)) return message;
  }
}
