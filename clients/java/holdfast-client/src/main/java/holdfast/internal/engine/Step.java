package holdfast.internal.engine;

import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** One attempt at a session's call. Its response is null if the request is queued. */
sealed interface Step {
  /** A call that can share a list with others. Its arguments are those that the SQL reads. */
  record Listed(String lock, Map<String, ?> arguments, Reading then) implements Step {}

  /** A call that makes its own transactions. */
  @FunctionalInterface
  non-sealed interface Alone extends Step {
    @Nullable Json respond() throws RpcException;
  }

  /** Turns the database's answer into the response. */
  @FunctionalInterface
  interface Reading {
    @Nullable Json respond(Json answer) throws RpcException;
  }
}
