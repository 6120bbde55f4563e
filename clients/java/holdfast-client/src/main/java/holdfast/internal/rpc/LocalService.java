package holdfast.internal.rpc;

import holdfast.internal.Outcome;
import java.util.function.Consumer;

/** A service in this process, which takes the place of the network. No method may block. */
public interface LocalService {
  /** Answers a call that does not go through a session's channel. */
  Json call(Method method, Json request) throws RpcException;

  /** Takes a call of a session, and sets its reply now or later. */
  void submit(Method method, Json request, Outcome<Call.Reply> reply);

  /** Sends a keepalive response to the session of a request whenever it has news. */
  void attach(Json request, Consumer<Json> renewals);
}
