package holdfast.boottest;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.fail;

import holdfast.HoldfastClient;
import holdfast.bank.BankJobs;
import holdfast.ledger.Booking;
import holdfast.ledger.LedgerApplication;
import holdfast.testsupport.Releases;
import holdfast.testsupport.TestServer;
import jakarta.persistence.EntityManager;
import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.batch.core.job.builder.JobBuilder;
import org.springframework.batch.core.job.parameters.JobParameters;
import org.springframework.batch.core.launch.JobOperator;
import org.springframework.batch.core.repository.JobRepository;
import org.springframework.batch.core.step.builder.StepBuilder;
import org.springframework.batch.core.step.tasklet.Tasklet;
import org.springframework.batch.infrastructure.repeat.RepeatStatus;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;

/** The ledger, with JPA, Spring Batch, Flyway and MySQL, beside a node of the last release. */
@Tag("full")
class RollingUpgradeTest {
  private static final List<String> MODULES =
      List.of(
          "holdfast-client",
          "holdfast-shedlock",
          "holdfast-spring",
          "holdfast-spring-boot-starter");

  @Test
  @Timeout(value = 10, unit = TimeUnit.MINUTES)
  void eachReleaseExcludesAndFencesTheOther(@TempDir Path tree) throws Exception {
    String released = buildLastRelease(tree);
    String current = System.getProperty("java.class.path");
    String database = LedgerFixture.createDatabase();
    try (TestServer server = TestServer.start()) {
      var environment =
          Map.of(
              "HOLDFAST_SERVER", server.address(),
              "SPRING_DATASOURCE_URL", LedgerFixture.url(database));
      // The released node starts first, so its migration installs the gate.
      run(tree, environment, node(released, "1 old", current, "2 new"));
      run(tree, environment, node(current, "3 new", released, "4 old"));
    }
    JdbcTemplate jdbc = LedgerFixture.direct(database);
    assertEquals(List.of("1 old", "2 new", "3 new", "4 old"), LedgerFixture.notes(jdbc));
    assertEquals(4, jdbc.queryForObject("SELECT count(*) FROM booking", Integer.class));
    assertEquals(
        List.of("COMPLETED", "COMPLETED", "FAILED", "COMPLETED", "COMPLETED", "FAILED"),
        jdbc.queryForList(
            "SELECT status FROM BATCH_JOB_EXECUTION ORDER BY job_execution_id", String.class));
  }

  /** Returns this class path, with the released modules in place of the current ones. */
  private static String buildLastRelease(Path tree) throws Exception {
    Releases.unpackLast(tree);
    String maven =
        "mvn -B -q -itr -f clients/java -Dmaven.test.skip"
            + " -pl holdfast-spring-boot-starter -am package";
    run(tree, Map.of(), List.of(maven.split(" ")));
    List<String> path = new ArrayList<>();
    // Unlike its classes folder, the client's jar includes Jackson.
    for (String module : MODULES) {
      Path target = tree.resolve("clients", "java", module, "target");
      try (var jars = Files.newDirectoryStream(target, module + "-*.jar")) {
        jars.forEach(jar -> path.add(jar.toString()));
      }
    }
    Stream.of(System.getProperty("java.class.path").split(File.pathSeparator))
        .filter(
            entry ->
                entry.matches(".*(test-classes|-tests\\.jar)")
                    || MODULES.stream().noneMatch(module -> entry.contains("/" + module + "/")))
        .forEach(path::add);
    return String.join(File.pathSeparator, path);
  }

  private static List<String> node(String classPath, String... arguments) {
    String java = System.getProperty("java.home") + "/bin/java";
    var command = new ArrayList<>(List.of(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
    command.addAll(List.of("-cp", classPath, Ledger.class.getName()));
    command.addAll(List.of(arguments));
    return command;
  }

  private static void run(Path directory, Map<String, String> environment, List<String> command)
      throws Exception {
    Path log = Files.createTempFile(directory, "process", ".log");
    var builder = new ProcessBuilder(command).directory(directory.toFile());
    builder.environment().putAll(environment);
    Process process = builder.redirectErrorStream(true).redirectOutput(log.toFile()).start();
    try {
      int status = process.waitFor();
      assertEquals(0, status, Files.readString(log));
    } finally {
      process.descendants().forEach(ProcessHandle::destroyForcibly);
      process.destroyForcibly();
    }
  }

  /** One node. Its arguments are its name, and the class path and name of any successor. */
  static final class Ledger {
    private Ledger() {}

    public static void main(String[] arguments) throws Exception {
      String name = arguments[0];
      Path origin =
          Path.of(HoldfastClient.class.getProtectionDomain().getCodeSource().getLocation().toURI());
      assertEquals(name.endsWith("old"), origin.startsWith(Path.of("").toAbsolutePath()));
      try (var context =
          new SpringApplicationBuilder(LedgerApplication.class)
              .web(WebApplicationType.NONE)
              .properties(
                  "holdfast.ttl=12h",
                  "holdfast.shedlock.prefix=ledger/",
                  "spring.flyway.locations=holdfast/migration",
                  "spring.flyway.baseline-on-migrate=true",
                  "spring.batch.jdbc.initialize-schema=always",
                  "spring.jpa.hibernate.ddl-auto=update",
                  "spring.jpa.properties.hibernate.cache.use_second_level_cache=false")
              .run()) {
        BankJobs jobs = context.getBean(BankJobs.class);
        if (arguments.length == 1) {
          jobs.interest(() -> fail("two nodes have the lock"));
          revoke(context);
          jobs.interest(() -> book(context, name));
          return;
        }
        jobs.interest(
            () -> {
              book(context, name);
              assertDoesNotThrow(
                  () ->
                      run(
                          Path.of("").toAbsolutePath(),
                          Map.of(),
                          node(arguments[1], arguments[2])));
              book(context, name + " late");
            });
      }
    }

    private static void revoke(ApplicationContext context) throws Exception {
      String lock = "ledger/interest";
      String token = context.getBean(HoldfastClient.class).inspect(lock).holders().get(0).token();
      String binary = TestServer.resource("BINARY");
      run(
          Path.of("").toAbsolutePath(),
          Map.of(),
          List.of(binary, "lock", "revoke", lock, "--now", "--token", token));
    }

    /** Runs a Batch job that saves an entity and a note in one transaction. */
    private static void book(ApplicationContext context, String note) {
      Tasklet work =
          (contribution, chunk) -> {
            context.getBean(EntityManager.class).persist(new Booking());
            context.getBean(JdbcTemplate.class).update(LedgerFixture.insert(note));
            return RepeatStatus.FINISHED;
          };
      JobRepository repository = context.getBean(JobRepository.class);
      var manager = context.getBean(PlatformTransactionManager.class);
      var step = new StepBuilder("book", repository).tasklet(work, manager).build();
      var job = new JobBuilder(note, repository).start(step).build();
      assertDoesNotThrow(() -> context.getBean(JobOperator.class).start(job, new JobParameters()));
    }
  }
}
