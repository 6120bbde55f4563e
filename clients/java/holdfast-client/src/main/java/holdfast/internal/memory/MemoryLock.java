package holdfast.internal.memory;

import static java.util.Objects.requireNonNull;

import holdfast.Token;
import holdfast.internal.Checks;
import holdfast.internal.Clock;
import holdfast.internal.rpc.Call;
import holdfast.internal.rpc.Json;
import holdfast.internal.rpc.RpcException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** The rules of one lock: its holders, its queue, its period and its keys. */
final class MemoryLock {
  static final long DEFAULT_REMEMBER = Duration.ofDays(45).toNanos();
  private static final long REVOCATION_GRACE = 15 * Clock.SECOND;

  /** How a claim ends. */
  enum Ending {
    SUCCEEDED,
    FAILED,
    /** The work never started, so its period or key is refunded. */
    UNUSED,
    /** The grant was lost, and its holder has confirmed that. */
    ABANDONED,
    /** The grant was lost, and its lock-delay starts. */
    LOST
  }

  /** The latest attempt at a key. While it is running, a refund restores the earlier one. */
  private record KeyRun(Json message, long remember, long until, @Nullable KeyRun earlier) {}

  private final MemoryService service;
  private final List<Claim> holders = new ArrayList<>();
  private final BitSet usedSlots = new BitSet();
  private final Deque<Claim> queue = new ArrayDeque<>();
  private final Map<String, KeyRun> runs = new HashMap<>();
  private long periodUntil;
  private long delayUntil;

  MemoryLock(MemoryService service) {
    this.service = service;
  }

  List<Claim> holders() {
    return List.copyOf(holders);
  }

  boolean isContended() {
    return !queue.isEmpty();
  }

  /** Grants, refuses or queues a claim. */
  void add(Claim claim) {
    if (refuseIfKeyUsed(claim) || refuseIfOtherLimit(claim) || refuseIfClosed(claim)) {
      return;
    }
    if (queue.isEmpty() && hasRoom(claim)) {
      grant(claim);
    } else if (claim.waits()) {
      queue.add(claim);
      service.report(holders());
    } else {
      refuseAsBusy(claim);
    }
  }

  /** Removes a claim from the queue, or ends its grant. */
  void end(Claim claim, Ending ending) {
    queue.remove(claim);
    if (holders.remove(claim)) {
      usedSlots.clear(claim.slot);
      recordEnd(claim, ending);
    }
    advance();
  }

  /** Records that the work of a claim's key starts, which refuses the key's waiters. */
  void confirm(Claim claim) {
    claim.started = true;
    advance();
  }

  Json describe() {
    Json lock = Json.EMPTY.with("waiters", queue.size());
    for (Claim holder : holders) {
      if (holder.request.has("value")) {
        lock = lock.with("value", holder.request.text("value"));
      }
    }
    List<Json> running =
        holders.stream().map(this::lastRun).filter(Objects::nonNull).map(KeyRun::message).toList();
    return lock.with("runs", running)
        .with("holders", holders.stream().map(Claim::asHolder).toList());
  }

  private boolean hasRoom(Claim claim) {
    if (closedFor() > 0) {
      return false;
    }
    if (holders.isEmpty()) {
      return true;
    }
    Claim first = holders.get(0);
    return claim.isShared() == first.isShared()
        && claim.limit() == first.limit()
        && (claim.isShared() || holders.size() < claim.limit());
  }

  private long closedFor() {
    return Math.max(periodUntil, delayUntil) - Clock.now();
  }

  /** Refuses a waiter that may no longer wait, and returns whether it did. */
  private boolean refuseIfRuledOut(Claim claim) {
    return refuseIfKeyUsed(claim) || refuseIfClosed(claim);
  }

  private boolean refuseIfKeyUsed(Claim claim) {
    KeyRun run = lastRun(claim);
    if (run == null || !isRefusedBy(run, claim)) {
      return false;
    }
    renewIfDue(run, claim);
    Json info = Json.EMPTY.with("run", run.message());
    refuse(claim, "closed", "has already run for " + Checks.quote(claim.key()), info);
    return true;
  }

  /** The limit in use is that of the holders, or else of the first waiter. */
  private boolean refuseIfOtherLimit(Claim claim) {
    Claim first = holders.isEmpty() ? queue.peek() : holders.get(0);
    if (first == null || claim.accepts(first.limit())) {
      return false;
    }
    Json info = Json.EMPTY.with("limitInUse", first.limit());
    refuse(claim, "limit", "is in use with a limit of " + first.limit(), info);
    return true;
  }

  private boolean refuseIfClosed(Claim claim) {
    long closedFor = closedFor();
    boolean isClosed = Clock.now() < periodUntil || (closedFor > 0 && !claim.waits());
    if (isClosed) {
      Json info = Json.EMPTY.with("opensInMs", closedFor / Clock.MILLISECOND);
      refuse(claim, "closed", "is closed by a period or a lock-delay", info);
    }
    return isClosed;
  }

  /** A key lasts while it is asked for, unless either side has chosen its own window. */
  private void renewIfDue(KeyRun run, Claim claim) {
    long now = service.keyClock.getAsLong();
    boolean byDefault = run.remember() == DEFAULT_REMEMBER && claim.remember() == DEFAULT_REMEMBER;
    // A running key is never due, because it has no end yet.
    if (byDefault && run.until() - now <= DEFAULT_REMEMBER / 2) {
      runs.put(claim.key(), new KeyRun(run.message(), run.remember(), now + run.remember(), null));
    }
  }

  private boolean isRefusedBy(KeyRun run, Claim claim) {
    String outcome = run.message().text("outcome");
    if (claim.retriesFailed()) {
      return outcome.equals("succeeded");
    }
    if (outcome.equals("running") && claim.waits()) {
      return holders.get(0).started && !claim.request.flag("awaitOutcome");
    }
    return true;
  }

  private void refuseAsBusy(Claim claim) {
    boolean own = holders.stream().anyMatch(holder -> holder.session == claim.session);
    Json info =
        holders.isEmpty() ? Json.EMPTY : Json.EMPTY.with("holder", holders.get(0).asHolder());
    refuse(claim, own ? "held-by-you" : "busy", "is held", info);
  }

  private static void refuse(Claim claim, String kind, String reason, Json info) {
    claim.refuse(
        RpcException.refusal(kind, "lock " + Checks.quote(claim.lock()) + " " + reason, info));
  }

  private void grant(Claim claim) {
    if (!claim.isShared()) {
      claim.slot = usedSlots.nextClearBit(0);
      usedSlots.set(claim.slot);
    }
    claim.number = service.nextNumber();
    claim.grantedAt = Clock.now();
    claim.token =
        claim.isShared() && !holders.isEmpty() ? holders.get(0).token : service.token(claim);
    holders.add(claim);
    claim.session.grants.put(claim.number, claim);
    if (claim.nanos("maxHoldMs") > 0) {
      service.schedule(claim.nanos("maxHoldMs"), () -> endMaxHold(claim));
    }
    if (!claim.key().isEmpty()) {
      startRun(claim);
    }
    if (!claim.retriesFailed()) {
      startPeriod(claim);
    }
    Json grant =
        Json.EMPTY
            .with("number", claim.number)
            .with("token", claim.token)
            .with("tokenNumber", Token.parse(claim.token).number())
            .with("onceFor", claim.key())
            .with("unconfirmed", !claim.key().isEmpty());
    claim.reply.set(new Call.Reply(Json.EMPTY.with("grant", grant), null));
  }

  private void endMaxHold(Claim claim) {
    if (holders.contains(claim)) {
      claim.revoked = "max-hold";
      service.report(List.of(claim));
      service.schedule(REVOCATION_GRACE, () -> end(claim, Ending.LOST));
    }
  }

  private void startPeriod(Claim claim) {
    periodUntil = Math.max(periodUntil, claim.grantedAt + claim.nanos("oncePerMs") / 10 * 9);
  }

  private void recordEnd(Claim claim, Ending ending) {
    if (!claim.key().isEmpty()) {
      endRun(claim, ending);
    }
    if (ending == Ending.SUCCEEDED) {
      startPeriod(claim);
    } else if (ending == Ending.UNUSED && claim.nanos("oncePerMs") > 0) {
      periodUntil = 0;
    } else if (ending == Ending.LOST && claim.nanos("lockDelayMs") > 0) {
      delayUntil = Math.max(delayUntil, Clock.now() + claim.nanos("lockDelayMs"));
      service.schedule(claim.nanos("lockDelayMs"), this::advance);
    }
  }

  private @Nullable KeyRun lastRun(Claim claim) {
    KeyRun run = runs.get(claim.key());
    return run != null && service.keyClock.getAsLong() < run.until() ? run : null;
  }

  private void startRun(Claim claim) {
    KeyRun earlier = lastRun(claim);
    long attempts = earlier == null ? 1 : earlier.message().number("attempts") + 1;
    Json message = claim.session.identity.with("key", claim.key()).with("attempts", attempts);
    runs.put(
        claim.key(),
        new KeyRun(message.with("outcome", "running"), claim.remember(), Clock.FOREVER, earlier));
  }

  private void endRun(Claim claim, Ending ending) {
    KeyRun run = requireNonNull(runs.remove(claim.key()));
    if (claim.started && ending != Ending.UNUSED) {
      String outcome =
          switch (ending) {
            case SUCCEEDED -> "succeeded";
            case FAILED -> "failed";
            default -> "lost";
          };
      long until = service.keyClock.getAsLong() + run.remember();
      Json message = run.message().with("outcome", outcome);
      runs.put(claim.key(), new KeyRun(message, run.remember(), until, null));
    } else if (run.earlier() != null) {
      runs.put(claim.key(), run.earlier());
    }
  }

  private void advance() {
    queue.removeIf(this::refuseIfRuledOut);
    while (!queue.isEmpty() && hasRoom(queue.element())) {
      grant(queue.remove());
      queue.removeIf(this::refuseIfRuledOut);
    }
    service.report(holders());
  }
}
