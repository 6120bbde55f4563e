package holdfast.conformance;

import static java.util.Objects.requireNonNull;

import holdfast.Grant;
import holdfast.Held;
import holdfast.HoldfastClient;
import holdfast.LockLostException;
import holdfast.LockOptions;
import holdfast.LockSet;
import holdfast.internal.rpc.Json;
import java.lang.ref.WeakReference;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.jspecify.annotations.Nullable;

/** One acquire or campaign, and the commands for its grant. */
final class Request {
  private static final class WorkFailedException extends RuntimeException {
    private static final long serialVersionUID = 1L;
  }

  private final HoldfastClient client;
  private final Json command;
  private final long id;
  private final BlockingQueue<Json> inbox = new LinkedBlockingQueue<>();
  private @Nullable Thread thread;
  private volatile boolean entered;
  private volatile boolean resigning;
  private volatile @Nullable Grant handle;

  Request(HoldfastClient client, Json command) {
    this.client = client;
    this.command = command;
    id = command.number("id");
  }

  void start() {
    thread = Adapter.start(this::run);
  }

  void accept(Json next) {
    if (next.text("op").equals("abandon")) {
      requireNonNull(thread).interrupt();
    } else if (command.flag("handle")) {
      Adapter.start(() -> serveHandle(next));
    } else if (command.text("op").equals("campaign") && next.text("op").equals("release")) {
      resigning = true;
      requireNonNull(thread).interrupt();
    } else {
      inbox.add(next);
    }
  }

  private void run() {
    Exception error = null;
    try {
      String lock = command.text("lock");
      if (command.text("op").equals("campaign")) {
        client.campaign(lock, options(), this::serveTerm);
      } else if (command.text("op").equals("job")) {
        boolean ran = client.runOnceFor(lock, command.text("onceFor"), options(), this::serveBlock);
        new Event(ran ? "released" : "skipped", id).emit();
        return;
      } else if (command.flag("handle")) {
        handle = client.acquire(lock, options());
        enter(requireNonNull(handle));
        return;
      } else if (command.has("locks")) {
        holdSet(command.texts("locks"));
      } else {
        client.runWithLock(lock, options(), this::serveBlock);
      }
    } catch (InterruptedException | RuntimeException e) {
      error = resigning && e instanceof InterruptedException ? null : e;
    }
    new Event(entered || resigning ? "released" : "failed", id).error(error).emit();
  }

  private LockOptions options() {
    LockOptions options =
        command.has("waitMs") ? LockOptions.waitAtMost(millis("waitMs")) : LockOptions.defaults();
    options = options.arm(command.texts("arm").stream().map(Gates::open).toList());
    options = command.flag("shared") ? options.shared() : options;
    options = command.has("limit") ? options.limit((int) command.number("limit")) : options;
    options = command.has("value") ? options.value(command.text("value")) : options;
    options = command.has("lockDelayMs") ? options.lockDelay(millis("lockDelayMs")) : options;
    options = command.has("oncePerMs") ? options.oncePer(millis("oncePerMs")) : options;
    if (command.has("onceFor") && !command.text("op").equals("job")) {
      options = options.onceFor(command.text("onceFor"));
    }
    options = command.has("rememberMs") ? options.remember(millis("rememberMs")) : options;
    options = command.flag("retryFailed") ? options.retryFailed() : options;
    return command.has("maxHoldMs") ? options.maxHold(millis("maxHoldMs")) : options;
  }

  private Duration millis(String field) {
    return Duration.ofMillis(command.number(field));
  }

  private void holdSet(List<String> names) throws InterruptedException {
    try (LockSet set = client.acquireAll(names, options())) {
      entered = true;
      List<String> tokens = names.stream().map(name -> set.get(name).token()).toList();
      new Event("granted", id).texts("tokens", tokens).emit();
      takeIgnoringInterrupts();
    }
  }

  private void announce(Grant grant) {
    entered = true;
    new Event("granted", id)
        .texts("tokens", List.of(grant.token()))
        .text("tokenNumber", Long.toString(grant.tokenNumber()))
        .emit();
  }

  private void enter(Grant grant) {
    announce(grant);
    grant.onLost(loss -> new Event("lost", id).error(loss).emit());
  }

  private void serveBlock(Grant grant) throws InterruptedException {
    enter(grant);
    while (true) {
      Json next = takeIgnoringInterrupts();
      if (next.text("op").equals("await")) {
        grant.awaitLoss();
        new Event("awaited", id).error(lossOf(grant)).emit();
        continue;
      }
      if (next.flag("exit")) {
        Runtime.getRuntime().exit(0);
      }
      if (next.flag("fail")) {
        throw new WorkFailedException();
      }
      if (next.text("op").equals("release")) {
        return;
      }
      use(grant, next);
    }
  }

  private void serveTerm(Grant grant) throws InterruptedException {
    announce(grant);
    grant.onLost(loss -> inbox.add(Json.EMPTY));
    for (Json next = inbox.take(); next.has("op"); next = inbox.take()) {
      use(grant, next);
    }
    new Event("lost", id).error(lossOf(grant)).emit();
  }

  private void serveHandle(Json next) {
    switch (next.text("op")) {
      case "drop" -> drop();
      case "release" -> {
        Event event = new Event("released", id);
        try {
          requireNonNull(handle).close();
        } catch (LockLostException e) {
          event.error(e);
        }
        event.emit();
      }
      default -> use(requireNonNull(handle), next);
    }
  }

  private void drop() {
    WeakReference<Grant> dropped = new WeakReference<>(handle);
    handle = null;
    while (!dropped.refersTo(null)) {
      System.gc();
    }
    new Event("dropped", id).emit();
  }

  private void use(Grant grant, Json next) {
    if (next.text("op").equals("lose")) {
      Adapter.DOUBLE.lose(grant);
      return;
    }
    if (next.text("op").equals("check")) {
      Event event = new Event("checked", id).error(lossOf(grant));
      event.literal("remainingMs", grant.remaining().toMillis());
      event.literal("contended", grant.isContended());
      if (next.has("operation")) {
        event.text("key", grant.idempotencyKey(next.text("operation")));
      }
      event.emit();
      return;
    }
    Event event = new Event("written", id);
    try {
      Gates.write(grant, next.text("sql"), next.flag("unchecked"));
    } catch (SQLException | RuntimeException e) {
      event.error(e);
    }
    event.emit();
  }

  /** Acts as work that is slow to stop: it goes on after an interrupt, and keeps the flag. */
  private Json takeIgnoringInterrupts() {
    boolean interrupted = false;
    try {
      while (true) {
        try {
          return inbox.take();
        } catch (InterruptedException e) {
          interrupted = true;
        }
      }
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  private static @Nullable LockLostException lossOf(Held held) {
    try {
      held.check();
      return null;
    } catch (LockLostException e) {
      return e;
    }
  }
}
