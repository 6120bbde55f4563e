package holdfast.internal.rpc;

/**
 * A database that takes the place of the servers. It makes single attempts of the servers' calls,
 * so that sessions, deadlines and retries are the same for both.
 */
public interface Engine {
  /** Receives the result of a session's call. No method blocks. */
  interface Delivery {
    /** Returns whether the call still needs a result. */
    boolean isPending();

    /** Returns the nanoseconds that a statement may take now. */
    long timeout();

    /** Runs an action once the call has its result, or has been abandoned. */
    void onSettled(Runnable action);

    /** Reports that the request is in a lock's queue. Its result follows later. */
    void queued();

    /** Settles the call. */
    void succeeded(Json response);

    /** Settles the call, or has it sent again. */
    void failed(RpcException error);
  }

  /** Makes one attempt of a call that does not go through a session's channel. It blocks. */
  Json call(Method method, Json request, long timeout) throws RpcException;

  /** Starts one attempt of a session's call, without blocking. */
  void send(Method method, Json request, Delivery delivery);

  /** Sets the action that makes the session of a request renew at once. It must not block. */
  void attach(Json request, Runnable renewNow);

  /** Discards what is known about the session of a request. It can still be ended. */
  void forget(Json request);

  /** Returns whether the database has ever answered a call. */
  boolean hasAnswered();

  /** Ends every call and connection, and refuses new ones. */
  void close();
}
