package holdfast.internal.web;

import holdfast.Grant;
import java.util.UUID;
import org.springframework.web.context.request.RequestAttributes;
import org.springframework.web.context.request.RequestContextHolder;

/** Ends a grant's time on a web server's thread. Spring's web support is optional. */
public final class WebRequests {
  private static final boolean HAS_SPRING_WEB =
      isPresent("org.springframework.web.context.request.RequestContextHolder");

  private WebRequests() {}

  /** Closes the scope when the request that this thread is serving ends, if there is one. */
  public static void closeAfterRequest(Grant.Scope scope) {
    if (!HAS_SPRING_WEB) {
      return;
    }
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

  private static boolean isPresent(String className) {
    try {
      Class.forName(className, false, WebRequests.class.getClassLoader());
      return true;
    } catch (ClassNotFoundException e) {
      return false;
    }
  }
}
