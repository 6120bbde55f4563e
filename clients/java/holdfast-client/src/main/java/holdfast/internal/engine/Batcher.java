package holdfast.internal.engine;

import static java.util.stream.Collectors.groupingBy;
import static java.util.stream.Collectors.toList;

import holdfast.internal.Workers;
import holdfast.internal.rpc.Engine.Delivery;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * Makes the sessions' calls in their order. Those that arrive during a transaction share the next
 * one, and so its round trip and its sync. Only the engine's thread uses this class.
 */
final class Batcher {
  private static final int MAX_LIST = 32;

  private final Workers workers;
  private final Link link;
  private final Deque<Entry> unsent = new ArrayDeque<>();

  private record Entry(Step.Listed step, Delivery delivery, Consumer<@Nullable Json> responded) {}

  Batcher(Workers workers, Link link) {
    this.workers = workers;
    this.link = link;
  }

  /** Takes a step soon. Its failure goes to the delivery. */
  void add(Step step, Delivery delivery, Consumer<@Nullable Json> responded) {
    switch (step) {
      case Step.Listed listed -> {
        if (unsent.isEmpty()) {
          workers.runInOrder(this::flush); // after the calls that have arrived with this one
        }
        unsent.add(new Entry(listed, delivery, responded));
      }
      case Step.Alone alone -> {
        flush();
        attempt(delivery, () -> responded.accept(alone.respond()));
      }
    }
  }

  /** Work that may fail a call. */
  @FunctionalInterface
  interface Work {
    void run() throws RpcException;
  }

  /** Runs work, and passes any failure to the delivery. */
  static void attempt(Delivery delivery, Work work) {
    try {
      work.run();
    } catch (RpcException e) {
      delivery.failed(e);
    } catch (RuntimeException | Error e) {
      delivery.failed(RpcException.unavailable(e.toString(), e));
    }
  }

  private void flush() {
    while (!unsent.isEmpty()) {
      List<Entry> list = new ArrayList<>();
      while (list.size() < MAX_LIST && !unsent.isEmpty()) {
        list.add(unsent.remove());
      }
      list.removeIf(entry -> !entry.delivery().isPending());
      if (!list.isEmpty()) {
        send(list);
      }
    }
  }

  private void send(List<Entry> list) {
    List<Json> answers;
    try {
      long timeout =
          list.stream().mapToLong(entry -> entry.delivery().timeout()).max().orElseThrow();
      answers = link.serve(list.stream().map(entry -> entry.step().arguments()).toList(), timeout);
    } catch (RpcException e) {
      recover(list, e);
      return;
    } catch (RuntimeException | Error e) {
      fail(list, RpcException.unavailable(e.toString(), e));
      return;
    }
    for (int i = 0; i < list.size(); i++) {
      Entry entry = list.get(i);
      Json answer = answers.get(i);
      attempt(
          entry.delivery(),
          () -> entry.responded().accept(entry.step().then().respond(Link.checked(answer))));
    }
  }

  /** Splits a list that the server has refused, perhaps for one call or one busy mutex. */
  private void recover(List<Entry> list, RpcException error) {
    var byLock =
        list.stream()
            .collect(groupingBy(entry -> entry.step().lock(), LinkedHashMap::new, toList()));
    boolean isRolledBack =
        !error.isTransient()
            || (error.getCause() instanceof SQLException cause
                && !Failures.breaksConnection(cause));
    if (isRolledBack && byLock.size() > 1) {
      byLock.values().forEach(this::send);
    } else if (!error.isTransient() && list.size() > 1) {
      list.forEach(entry -> send(List.of(entry)));
    } else {
      fail(list, error);
    }
  }

  /** After a failure that may pass, the later calls for those locks would only overtake or wait. */
  private void fail(List<Entry> list, RpcException error) {
    List<Entry> failed = new ArrayList<>(list);
    if (error.isTransient()) {
      List<String> locks = list.stream().map(entry -> entry.step().lock()).toList();
      unsent.removeIf(entry -> locks.contains(entry.step().lock()) && failed.add(entry));
    }
    failed.forEach(entry -> entry.delivery().failed(error));
  }
}
