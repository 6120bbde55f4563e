package holdfast.boottest;

import static holdfast.boottest.ComparisonTest.assertStale;
import static org.assertj.core.api.Assertions.assertThat;

import holdfast.Grant;
import holdfast.boottest.Node.Database;
import holdfast.spring.Fencing;
import holdfast.testsupport.TestServer;
import java.sql.Connection;
import java.sql.DriverManager;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/** A job's tasks lose their fence only if the job ends before a takeover. */
class EndOfJobTest {
  private static final String WRITING_FUNCTION =
      "CREATE FUNCTION write_note(text) RETURNS void LANGUAGE sql AS 'INSERT INTO note VALUES ($1)'";

  private final CompletableFuture<String> resume = new CompletableFuture<>();
  private final List<CompletableFuture<Void>> tasks = new ArrayList<>();

  // Until the service answered the release, the job counted as having finished in time.
  @Test
  void taskOfARefusedJobIsFencedWhileTheReleaseIsUnanswered() {
    String url = Database.POSTGRES.create();
    try (TestServer server = TestServer.start()) {
      Node.run(
          true,
          url,
          () -> Node.hikari(url, 10),
          runner ->
              runner
                  .withPropertyValues("holdfast.server=" + server.address())
                  .withBean(ThreadPoolTaskExecutor.class),
          node -> {
            try {
              node.job(
                  () -> {
                    submitWrite(node);
                    String token = Grant.allCurrent().get(0).token();
                    server.cli("lock", "revoke", node.lock, "--now", "--token", token);
                    Threads.onAnotherThread(() -> node.job(() -> node.write("next")));
                    assertStale(() -> node.write("refused"));
                    server.pause(); // the unlock gives up waiting, and continues in the background
                  });
              assertStale(this::finishWrite);
            } finally {
              server.resume();
            }
            node.assertNotes("next");
          });
    }
  }

  // The task lost its fence at the unlock, although only the release's answer reveals a takeover.
  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void taskWaitsForTheAnswerToTheRelease(boolean takenOver) {
    String url = Database.POSTGRES.create();
    try (TestServer server = TestServer.start()) {
      Node.run(
          true,
          url,
          () -> Node.hikari(url, 10),
          runner ->
              runner
                  .withPropertyValues("holdfast.server=" + server.address())
                  .withBean(ThreadPoolTaskExecutor.class),
          node -> {
            var grant = new CompletableFuture<Grant>();
            Runnable body =
                () -> {
                  submitWrite(node);
                  if (takenOver) {
                    server.cli(
                        "lock",
                        "revoke",
                        node.lock,
                        "--now",
                        "--token",
                        Grant.current(node.lock).token());
                    node.nextRun();
                  }
                  server.pause();
                  grant.complete(Grant.current(node.lock));
                };
            var job = CompletableFuture.runAsync(() -> node.job(body));
            try {
              TestServer.until(
                  "the unlock", () -> job.isDone() || (grant.isDone() && !grant.join().isHeld()));
              resume.complete("late");
              var task = tasks.get(0).handle((result, error) -> true);
              if (takenOver) {
                task.completeOnTimeout(false, 1, TimeUnit.SECONDS)
                    .join(); // time to write too early
              }
            } finally {
              server.resume();
            }
            job.join();
            if (takenOver) {
              assertStale(this::finishWrite);
              node.assertNotes();
            } else {
              finishWrite();
              node.assertNotes("late");
            }
          });
    }
  }

  // Every look at a task's locks waited for the answer, and nothing was logged.
  // Later only SQL that looked like a write waited, so a query offered a finished job's token.
  @ParameterizedTest
  @ValueSource(strings = {"INSERT INTO note VALUES ('late')", "SELECT write_note('late')"})
  @ExtendWith(OutputCaptureExtension.class)
  void onlyAWriteWaitsForTheAnswerAndSaysSo(String write, CapturedOutput log) {
    String url = Database.POSTGRES.create();
    Node.direct(url).execute(WRITING_FUNCTION);
    String warning = "the service has not answered the release";
    try (TestServer server = TestServer.start()) {
      Node.run(
          true,
          url,
          () -> Node.hikari(url, 10),
          runner ->
              runner
                  .withPropertyValues("holdfast.server=" + server.address())
                  .withBean(ThreadPoolTaskExecutor.class),
          node -> {
            Runnable task =
                () -> {
                  resume.join();
                  node.count();
                  assertThat(log).doesNotContain(warning);
                  node.jdbc.execute(write);
                };
            var executor = node.context.getBean(ThreadPoolTaskExecutor.class);
            try {
              node.job(
                  () -> {
                    tasks.add(CompletableFuture.runAsync(task, executor));
                    server.pause();
                  });
              resume.complete("late");
              TestServer.until(
                  "the warning", () -> tasks.get(0).isDone() || log.getAll().contains(warning));
            } finally {
              server.resume();
            }
            finishWrite();
            assertThat(log).contains(warning);
            node.assertNotes("late");
          });
    }
  }

  // The commit offered the tokens from the statement's start, although the job had since finished.
  @Test
  void writingQueryOutlastsItsJobAndTheNextRun() {
    String url = Database.POSTGRES.create();
    Node.direct(url).execute(WRITING_FUNCTION);
    String blocked =
        "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 10),
        runner -> runner.withBean(ThreadPoolTaskExecutor.class),
        node -> {
          var executor = node.context.getBean(ThreadPoolTaskExecutor.class);
          Runnable query = () -> node.jdbc.execute("SELECT write_note('late')");
          try (Connection blocker = DriverManager.getConnection(url)) {
            blocker.setAutoCommit(false);
            blocker.createStatement().execute("LOCK TABLE note");
            node.job(
                () -> {
                  tasks.add(CompletableFuture.runAsync(query, executor));
                  TestServer.until(
                      "the query", () -> !node.outside.queryForList(blocked).isEmpty());
                });
            node.nextRun();
          }
          finishWrite();
          node.assertNotes("late");
        });
  }

  // The end of a task with Holdfast's decorator was taken for the end of its job.
  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void decoratedTaskDoesNotEndItsJob(boolean takenOver) {
    String url = Database.POSTGRES.url();
    Node.run(
        true,
        url,
        () -> Node.hikari(url, 10),
        runner -> runner.withBean(ThreadPoolTaskExecutor.class),
        node -> {
          node.job(
              () -> {
                Node.overrun();
                Threads.onAnotherThread(Fencing.taskDecorator().decorate(() -> submitWrite(node)));
                if (takenOver) {
                  node.nextRun();
                }
              });
          node.nextRun();
          if (takenOver) {
            assertStale(this::finishWrite);
            node.assertNotes();
          } else {
            finishWrite();
            node.assertNotes("late");
          }
        });
  }

  private void submitWrite(Node node) {
    var executor = node.context.getBean(ThreadPoolTaskExecutor.class);
    tasks.add(CompletableFuture.runAsync(() -> node.write(resume.join()), executor));
  }

  private void finishWrite() {
    resume.complete("late");
    tasks.get(0).join();
  }
}
