package holdfast.internal.session;

import java.util.Deque;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.atomic.AtomicInteger;

/** Hands out request IDs. A lane carries one unsettled request at a time. */
final class Lanes {
  private final Deque<Lane> free = new ConcurrentLinkedDeque<>();
  private final AtomicInteger count = new AtomicInteger();

  /** The ID of one request. */
  record Lane(int number, long n) {
    String field() {
      return "\"request\":{\"lane\":" + number + ",\"n\":\"" + n + "\"}";
    }
  }

  /** Returns the next ID of a free lane. A lane is added only if all are in use. */
  Lane take() {
    Lane last = free.poll();
    return last == null
        ? new Lane(count.getAndIncrement(), 1)
        : new Lane(last.number(), last.n() + 1);
  }

  /** Allows the reuse of a lane whose request has its final answer. */
  void free(Lane lane) {
    try {
      free.push(lane);
    } catch (OutOfMemoryError e) {
      // A new lane takes its place.
    }
  }
}
