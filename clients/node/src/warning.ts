/** Reports a problem that no caller can be told of. By default the runtime prints it on stderr. */
export function warn(message: string): void {
  process.emitWarning(message, "HoldfastWarning");
}
