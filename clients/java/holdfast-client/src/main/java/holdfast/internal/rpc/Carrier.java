package holdfast.internal.rpc;

/** A way to send a session's calls: one multiplexed connection, or a request for each call. */
interface Carrier {
  /** Starts one attempt without blocking. The result goes to the session's {@link Channel}. */
  void send(Call call);
}
