package holdfast.internal;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.LongSupplier;

/**
 * A monotonic clock, in nanoseconds, that also counts the time for which the machine is suspended.
 *
 * <p>{@link System#nanoTime} may stop during a suspend, while the wall clock goes on. When the two
 * drift apart, the time since boot tells a suspend from a change of the wall clock. Where that time
 * is not available, every forward jump of the wall clock counts as a suspend.
 */
public final class Clock {
  /** One millisecond. */
  public static final long MILLISECOND = 1_000_000;

  /** One second. */
  public static final long SECOND = 1000 * MILLISECOND;

  /** A duration that never passes, and that does not overflow when it is added to a reading. */
  public static final long FOREVER = Long.MAX_VALUE / 4;

  private static final long TOLERANCE = 20 * MILLISECOND;
  private static final Duration LONGEST = Duration.ofNanos(FOREVER);
  private static final Clock SYSTEM =
      new Clock(System::nanoTime, System::currentTimeMillis, Clock::uptimeMillis);

  private final LongSupplier monotonicNanos;
  private final LongSupplier wallMillis;
  private final LongSupplier bootMillis;
  private final long origin;
  private final AtomicReference<Offsets> offsets;

  /** How far the other clocks are ahead of the monotonic one, and the suspended time so far. */
  private record Offsets(long wall, long boot, boolean hasBoot, long suspended) {}

  Clock(LongSupplier monotonicNanos, LongSupplier wallMillis, LongSupplier bootMillis) {
    this.monotonicNanos = monotonicNanos;
    this.wallMillis = wallMillis;
    this.bootMillis = bootMillis;
    origin = monotonicNanos.getAsLong() - 1;
    offsets = new AtomicReference<>(measure());
  }

  /** Returns the current reading, which is above zero. */
  public static long now() {
    return SYSTEM.read();
  }

  /** Converts a duration, up to {@link #FOREVER}. */
  public static long nanos(Duration duration) {
    return duration.compareTo(LONGEST) >= 0 ? FOREVER : duration.toNanos();
  }

  /** Sleeps for a number of nanoseconds. */
  public static void sleep(long nanos) throws InterruptedException {
    TimeUnit.NANOSECONDS.sleep(nanos);
  }

  long read() {
    Offsets known = Objects.requireNonNull(offsets.get());
    long monotonic = monotonicNanos.getAsLong();
    if (Math.abs(wallMillis.getAsLong() * MILLISECOND - monotonic - known.wall()) > TOLERANCE) {
      known = offsets.updateAndGet(this::advance);
      monotonic = monotonicNanos.getAsLong();
    }
    return monotonic - origin + known.suspended();
  }

  private Offsets advance(Offsets old) {
    Offsets next = measure();
    long jump =
        old.hasBoot() && next.hasBoot() ? next.boot() - old.boot() : next.wall() - old.wall();
    long suspended = old.suspended() + (jump > TOLERANCE ? jump : 0);
    return new Offsets(next.wall(), next.boot(), next.hasBoot(), suspended);
  }

  private Offsets measure() {
    for (int attempt = 1; ; attempt++) {
      long before = monotonicNanos.getAsLong();
      long wall = wallMillis.getAsLong() * MILLISECOND;
      long boot = bootMillis.getAsLong() * MILLISECOND;
      // A pause of this thread between the readings would look like a jump.
      if (monotonicNanos.getAsLong() - before < TOLERANCE / 4 || attempt == 10) {
        return new Offsets(wall - before, boot - before, boot >= 0, 0);
      }
    }
  }

  /** Returns the time since boot, or -1. It uses no channel, which an interrupt would close. */
  private static long uptimeMillis() {
    try (InputStream file = new FileInputStream("/proc/uptime")) {
      String text = new String(file.readNBytes(64), US_ASCII);
      return Math.round(1000 * Double.parseDouble(text.substring(0, text.indexOf(' '))));
    } catch (IOException | RuntimeException e) {
      return -1;
    }
  }
}
