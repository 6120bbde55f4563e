package holdfast.boot;

import holdfast.Grant;
import holdfast.internal.spring.DataSourceFencing;
import holdfast.internal.spring.Grants;
import holdfast.internal.spring.InheritedTask;
import java.util.AbstractCollection;
import java.util.AbstractQueue;
import java.util.Collection;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.Spliterator;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/** A view of a pool's queue, which wraps the tasks that go in and hands out {@link BareTasks}. */
final class UnwrappedQueue extends AbstractQueue<Runnable> implements BlockingQueue<Runnable> {
  private final BlockingQueue<Runnable> queue;
  private final DataSourceFencing fencing;
  private final BareTasks bare;

  UnwrappedQueue(BlockingQueue<Runnable> queue, DataSourceFencing fencing, BareTasks bare) {
    this.queue = queue;
    this.fencing = fencing;
    this.bare = bare;
  }

  /** Returns the element that stands for a task. */
  static Optional<Runnable> find(BlockingQueue<Runnable> queue, Object task) {
    return queue.stream()
        .filter(each -> each.equals(task) || InheritedTask.unwrap(each).equals(task))
        .findFirst();
  }

  private @Nullable Runnable unwrapIfPresent(@Nullable Runnable task) {
    return task == null ? null : bare.handOut(task);
  }

  private Runnable wrap(Runnable offered) {
    Runnable task = bare.takeBack(offered);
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
    return bare.handOut(queue.take());
  }

  @Override
  public boolean contains(Object task) {
    return find(queue, task).isPresent();
  }

  @Override
  public void clear() {
    queue.clear();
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
    // The queue itself must see the target's refusal, so that it keeps the remaining tasks.
    Collection<Runnable> unwrapping =
        new AbstractCollection<>() {
          @Override
          public boolean add(Runnable task) {
            return target.add(bare.handOut(task));
          }

          @Override
          public int size() {
            return target.size();
          }

          @Override
          public Iterator<Runnable> iterator() {
            throw new UnsupportedOperationException();
          }
        };
    return queue.drainTo(unwrapping, most);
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
    return queue.stream().map(bare::handOut).spliterator();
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
        return bare.handOut(tasks.next());
      }

      @Override
      public void remove() {
        tasks.remove();
      }
    };
  }
}
