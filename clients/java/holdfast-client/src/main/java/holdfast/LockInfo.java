package holdfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** The state of a lock at one moment. It may be out of date by the time that it is read. */
public final class LockInfo {
  private final String name;
  private final List<Holder> holders;
  private final byte @Nullable [] value;
  private final int waiters;

  /** Describes a lock. The value is null if it has none. */
  public LockInfo(String name, List<Holder> holders, byte @Nullable [] value, int waiters) {
    this.name = name;
    this.holders = List.copyOf(holders);
    this.value = value == null ? null : value.clone();
    this.waiters = waiters;
  }

  /** Returns the lock's name. */
  public String name() {
    return name;
  }

  /** Returns up to 1,000 holders. The list is empty if the lock is free. */
  public List<Holder> holders() {
    return holders;
  }

  /** Returns the lock's value, such as the address of an election's primary. */
  public Optional<byte[]> value() {
    return Optional.ofNullable(value).map(byte[]::clone);
  }

  /** Returns the value, decoded as UTF-8. */
  public Optional<String> valueText() {
    return Optional.ofNullable(value).map(bytes -> new String(bytes, UTF_8));
  }

  /** Returns the number of queued requests. */
  public int waiters() {
    return waiters;
  }

  @Override
  public String toString() {
    return "LockInfo[name=" + name + ", holders=" + holders + ", waiters=" + waiters + "]";
  }
}
