package holdfast.boot;

import holdfast.Grant;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.Grants;
import holdfast.internal.spring.InheritedTask;
import java.util.AbstractQueue;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.Spliterator;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/** A view of a pool's queue, which wraps the tasks that go in and unwraps those that come out. */
final class UnwrappedQueue extends AbstractQueue<Runnable> implements BlockingQueue<Runnable> {
  private final BlockingQueue<Runnable> queue;
  private final DataSourceFencing fencing;

  UnwrappedQueue(BlockingQueue<Runnable> queue, DataSourceFencing fencing) {
    this.queue = queue;
    this.fencing = fencing;
  }

  static Runnable unwrap(Runnable task) {
    return (Runnable) InheritedTask.unwrap(task);
  }

  /** Returns the element that stands for a task. */
  static Optional<Runnable> find(BlockingQueue<Runnable> queue, Object task) {
    return queue.stream().filter(each -> unwrap(each).equals(task)).findFirst();
  }

  private static @Nullable Runnable unwrapIfPresent(@Nullable Runnable task) {
    return task == null ? null : unwrap(task);
  }

  private Runnable wrap(Runnable task) {
    List<Grant> grants = Grants.toInherit(fencing);
    return grants.isEmpty()
        ? task
        : (Runnable) InheritedTask.wrap(task, grants, /* firstRunOnly= */ false);
  }

  @Override
  public boolean offer(Runnable task) {
    return queue.offer(wrap(task));
  }

  @Override
  public boolean offer(Runnable task, long timeout, TimeUnit unit) throws InterruptedException {
    return queue.offer(wrap(task), timeout, unit);
  }

  @Override
  public void put(Runnable task) throws InterruptedException {
    queue.put(wrap(task));
  }

  @Override
  public @Nullable Runnable peek() {
    return unwrapIfPresent(queue.peek());
  }

  @Override
  public @Nullable Runnable poll() {
    return unwrapIfPresent(queue.poll());
  }

  @Override
  public @Nullable Runnable poll(long timeout, TimeUnit unit) throws InterruptedException {
    return unwrapIfPresent(queue.poll(timeout, unit));
  }

  @Override
  public Runnable take() throws InterruptedException {
    return unwrap(queue.take());
  }

  @Override
  public boolean remove(Object task) {
    return find(queue, task).map(queue::remove).orElse(false);
  }

  @Override
  public int drainTo(Collection<? super Runnable> target) {
    return drainTo(target, Integer.MAX_VALUE);
  }

  @Override
  public int drainTo(Collection<? super Runnable> target, int most) {
    List<Runnable> drained = new ArrayList<>();
    queue.drainTo(drained, most);
    drained.forEach(task -> target.add(unwrap(task)));
    return drained.size();
  }

  @Override
  public int size() {
    return queue.size();
  }

  @Override
  public int remainingCapacity() {
    return queue.remainingCapacity();
  }

  @Override
  public Spliterator<Runnable> spliterator() {
    return queue.stream().map(UnwrappedQueue::unwrap).spliterator();
  }

  @Override
  public Iterator<Runnable> iterator() {
    Iterator<Runnable> tasks = queue.iterator();
    return new Iterator<>() {
      @Override
      public boolean hasNext() {
        return tasks.hasNext();
      }

      @Override
      public Runnable next() {
        return unwrap(tasks.next());
      }

      @Override
      public void remove() {
        tasks.remove();
      }
    };
  }
}
