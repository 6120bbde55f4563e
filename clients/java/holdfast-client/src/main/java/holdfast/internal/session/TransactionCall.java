package holdfast.internal.session;

import holdfast.Gate;
import holdfast.internal.Clock;
import holdfast.internal.CurrentGrants;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** One acquire of a thread whose transactions keep shared locks. It must not wait for those. */
final class TransactionCall {
  // Nobody can see a deadlock between a row and a lock, so a wait must end by itself.
  private static final long LONGEST_WAIT = 30 * Clock.SECOND;

  private final Sessions sessions;
  private final List<Want> wants;
  private final Wait wait;

  TransactionCall(Sessions sessions, List<Want> wants, Wait wait) {
    this.sessions = sessions;
    this.wants = wants;
    this.wait = wait;
  }

  /** Returns the grants in the order of the wants, or fails with none of them held. */
  List<DefaultGrant> run() throws InterruptedException {
    List<Want> lacking = wants.stream().filter(want -> reusableShare(want) == null).toList();
    for (Want want : lacking) {
      if (!want.options().isShared()) {
        KeptShares.giveUp(sessions, want.name());
      }
    }
    List<DefaultGrant> grants = new ArrayList<>();
    if (!lacking.isEmpty()) {
      grants.addAll(new Acquisition(sessions, lacking, limitedWait()).run());
    }
    try {
      for (Want want : wants) {
        Share share = lacking.contains(want) ? null : reusableShare(want);
        if (share != null) {
          borrow(share, want, grants);
        }
      }
    } catch (Throwable t) {
      grants.forEach(DefaultGrant::releaseAsFailed);
      throw t;
    }
    List<String> names = wants.stream().map(Want::name).toList();
    grants.sort(Comparator.comparingInt(grant -> names.indexOf(grant.name())));
    return grants;
  }

  /** A new request for a kept lock would queue behind a writer that waits for this transaction. */
  private @Nullable Share reusableShare(Want want) {
    Share share = KeptShares.find(sessions, want.name());
    return share != null && share.isIdle() && want.mayUseShareOf(share.hold.want) ? share : null;
  }

  private void borrow(Share share, Want want, List<DefaultGrant> grants)
      throws InterruptedException {
    DefaultGrant grant = new DefaultGrant(sessions, share.hold, want);
    grant.loan = share.lend();
    grants.add(grant);
    share.hold.session.track(grant, share.hold);
    grant.check();
    for (Gate gate : grant.gates()) {
      gate.arm(grant);
    }
  }

  /**
   * An endless wait stays so for a candidate, and for a nested call, which it lets fail at once.
   */
  private Wait limitedWait() {
    boolean isExempt = wants.stream().anyMatch(want -> want.candidate() || isNested(want));
    return wait.isEndless() && KeptShares.keepsAny() && !isExempt ? Wait.of(LONGEST_WAIT) : wait;
  }

  private boolean isNested(Want want) {
    return CurrentGrants.all().stream()
        .anyMatch(
            held ->
                held instanceof DefaultGrant own && own.isEnclosingBlock(sessions, want.name()));
  }
}
