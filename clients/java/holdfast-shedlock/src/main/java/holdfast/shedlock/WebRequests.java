package holdfast.shedlock;

import holdfast.Grant;
import java.util.UUID;
import org.springframework.web.context.request.RequestAttributes;
import org.springframework.web.context.request.RequestContextHolder;

/**
 * Ends a grant's time on a web server's thread. It is loaded only if Spring's web support is
 * present.
 */
final class WebRequests {
  private WebRequests() {}

  /** Closes the scope when the request that this thread is serving ends, if there is one. */
  static void closeAfterRequest(Grant.Scope scope) {
    RequestAttributes request = RequestContextHolder.getRequestAttributes();
    if (request == null) {
      return;
    }
    Thread holder = Thread.currentThread();
    Runnable close =
        () -> {
          // A worker may have a copy of the request's attributes, and its job is still running.
          if (holder.equals(Thread.currentThread())) {
            scope.close();
          }
        };
    request.registerDestructionCallback(
        "holdfast." + UUID.randomUUID(), close, RequestAttributes.SCOPE_REQUEST);
  }
}
