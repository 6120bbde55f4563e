package holdfast;

import static java.util.concurrent.TimeUnit.SECONDS;

import holdfast.ClientFixture.Background;
import holdfast.testsupport.TestServer;
import java.io.IOException;
import java.util.concurrent.CompletableFuture;

/** A job whose work has started, and goes on until the test ends it. */
final class RunningJob implements AutoCloseable {
  private final CompletableFuture<Boolean> succeeds = new CompletableFuture<>();
  private final Background<Boolean> call;
  final Grant grant;

  RunningJob(HoldfastClient client, String lock, String key) throws Exception {
    CompletableFuture<Grant> started = new CompletableFuture<>();
    LockedTask<Exception> work =
        held -> {
          started.complete(held);
          if (!succeeds.get()) {
            throw new IOException("the work has failed");
          }
        };
    call = new Background<>(() -> client.runOnceFor(lock, key, work));
    grant = started.get(TestServer.PATIENCE.toSeconds(), SECONDS);
  }

  void succeed() throws Exception {
    succeeds.complete(true);
    call.result();
  }

  void fail() throws Exception {
    succeeds.complete(false);
    call.failure();
  }

  @Override
  public void close() {
    succeeds.complete(false);
  }
}
