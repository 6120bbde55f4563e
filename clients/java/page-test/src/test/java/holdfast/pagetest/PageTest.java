package holdfast.pagetest;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MINUTES;
import static java.util.stream.Collectors.joining;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertLinesMatch;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.Releases;
import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/**
 * Follows the Java and Spring guides as a new user would, in a Maven project outside the checkout.
 */
@Tag("full")
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class PageTest {
  private static final Path CLIENT = Path.of("..").toAbsolutePath().normalize();
  private static final Path DOCS = CLIENT.resolve("../../docs");
  private static final String PAGES = "clients/java.md clients/spring.md guides/whole-job.md";

  private static final String RELEASED_PAGES =
      "docs/clients/java.md docs/clients/spring.md docs/guides/whole-job.md";

  private static final Pattern DATE_OR_TOKEN =
      Pattern.compile("\\d{4}-\\d\\d-\\d\\d|(?<=token |offered |seen )\\d+");

  private static final String QUICK_START = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC";

  private static final String JAVAC =
      "\"$JAVA_HOME/bin/javac\" -J-XX:TieredStopAtLevel=1 -proc:none -encoding UTF-8";

  private static final String COMPILE_WITH_MAVEN =
      "mvn -B -q -itr -f clients/java -pl holdfast-spring-boot-starter -am compile;"
          + " mkdir released; cp -R clients/java/holdfast-*/target/classes/* released";

  private final Map<String, String> environment = new HashMap<>();
  private Path directory;
  private Path project;
  private String page;

  @BeforeAll
  @Timeout(value = 10, unit = MINUTES)
  void buildProject(@TempDir Path temporary) throws Exception {
    directory = temporary;
    page = shell(DOCS, "cat " + PAGES);
    prepareEnvironment();
    copyCheckout();
    // This builds the folder of make dist, whose own test checks the Javadoc.
    String deploy =
        " -Pdist -Dmaven.javadoc.skip deploy -DaltDeploymentRepository=dist::file:$PWD/holdfast-maven";
    shell(directory, commands(page, "mvn").replace(" install", deploy));
    project = directory.resolve("shop");
    writeExamples(page, project.resolve("src/main/java/example"));
    append("java/example/Examples.java", template("StarterExample.java.txt"));
    append(
        "java/FirstLock.java",
        blocks(page, "java").filter(code -> code.startsWith("import")).collect(joining()));
    append("resources/application.properties", blocks(page, "properties").collect(joining()));
    append(
        "java/db/migration/V2__Install_holdfast.java",
        blocks(page, "java").filter(code -> code.startsWith("package")).collect(joining()));
    String dependencies = blocks(page, "xml").collect(joining());
    Files.writeString(
        project.resolve("pom.xml"),
        template("project.xml").replace("<!-- DEPENDENCIES -->", dependencies));
    shell(project, "mvn -B -q -itr compile dependency:build-classpath -Dmdep.outputFile=classpath");
    String libraries = Files.readString(project.resolve("classpath"));
    environment.put("WITH_STARTER", libraries);
    environment.put(
        "NO_DATABASE",
        libraries.replaceAll(
            ":[^:]*(jdbc|spring-tx|flyway|integration|transaction|persistence|boot-sql)[^:/]*\\.jar",
            ""));
    environment.put(
        "LIBRARIES", libraries.replaceAll(":[^:]*(holdfast-spring-boot-starter|flyway)[^:]*", ""));
  }

  private void append(String source, String text) throws IOException {
    Path file = project.resolve("src/main").resolve(source);
    Files.createDirectories(file.getParent());
    Files.writeString(file, text, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
  }

  @Test
  void examplesRunAndExit() throws Exception {
    try (TestServer server = TestServer.start();
        TestDatabase database = TestDatabase.create()) {
      use(server, database);
      environment.remove("HOLDFAST_SERVER"); // only the example without a database needs it
      List<String> shown = shownOutput(DOCS.resolve("clients/java.md"));
      String first = java(project, "target/classes:$LIBRARIES", "FirstLock");
      assertLinesMatch(shown.subList(0, 1), first.lines().toList());
      // Flyway installs the gate.
      runSpringExamples(project, "target/classes:$WITH_STARTER", "example.StarterExample");
      java(
          project,
          "target/classes:$NO_DATABASE",
          "example.NoDatabaseExample --holdfast.engine-data-source= --holdfast.server="
              + server.address());
      shell(directory, commands(page, "holdfast"));
      String output = runPlainExamples(project, "target/classes:$LIBRARIES", database);
      assertPrints(shown.subList(1, shown.size()), output);
      assertPrints(
          shownOutput(DOCS.resolve("clients/spring.md")),
          java(project, "target/classes:$WITH_STARTER", "example.TakeoverExample"));
      assertEquals(List.of("0"), database.execute("SELECT count(*) FROM invoice WHERE paid"));
    }
  }

  /** Returns a pattern for each line of a page's output. Dates and tokens may differ. */
  private static List<String> shownOutput(Path file) throws IOException {
    return blocks(Files.readString(file), "text")
        .flatMap(String::lines)
        .map(Pattern::quote)
        .map(line -> DATE_OR_TOKEN.matcher(line).replaceAll("\\\\E[-0-9]+\\\\Q"))
        .toList();
  }

  /** The output must have these lines in order. The libraries log other lines between them. */
  private static void assertPrints(List<String> patterns, String output) {
    String any = String.join("|", patterns);
    assertLinesMatch(patterns, output.lines().filter(line -> line.matches(any)).toList(), output);
  }

  /** The examples are compiled once, so this also checks binary compatibility. */
  @Test
  void releasedExamplesRunOnTheCurrentSchemaWithBothClients(@TempDir Path tree) throws Exception {
    environment.put("TOOLS", System.getProperty("java.class.path"));
    Releases.unpackLast(tree);
    String releasedPage = shell(tree, "cat " + RELEASED_PAGES);
    List<String> shown = shownOutput(tree.resolve("docs/clients/java.md"));
    writeExamples(releasedPage, tree);
    Files.writeString(
        tree.resolve("Examples.java"),
        template("ReleasedNode.java.txt"),
        StandardOpenOption.APPEND);
    shell(tree, COMPILE_WITH_MAVEN);
    shell(tree, JAVAC + " -d examples -cp \"released:$LIBRARIES:$TOOLS\" Examples.java");
    for (String classPath :
        List.of("examples:released:$LIBRARIES:$TOOLS", "examples:$WITH_STARTER")) {
      try (TestServer server = TestServer.start();
          TestDatabase database = TestDatabase.create()) {
        use(server, database);
        environment.remove("HOLDFAST_SERVER"); // the pages keep their locks in the database
        shell(directory, commands(releasedPage, "holdfast"));
        runSpringExamples(
            tree, classPath, "-Dholdfast.engine-data-source=dataSource example.SpringExamples");
        String output = runPlainExamples(tree, classPath, database);
        assertPrints(shown.subList(1, shown.size()), output);
      }
    }
    runBesideANewNode(tree, /* guarded= */ false, /* pooler= */ false);
    runBesideANewNode(tree, /* guarded= */ true, /* pooler= */ false);
    runBesideANewNode(tree, /* guarded= */ true, /* pooler= */ true);
  }

  /** Both nodes run the released application, on the gate that the released starter installs. */
  private void runBesideANewNode(Path tree, boolean guarded, boolean pooler) throws Exception {
    try (TestServer server = TestServer.start();
        TestDatabase database = TestDatabase.create()) {
      use(server, database);
      if (pooler) {
        String address = "//" + TestServer.resource("TRANSACTION_POOLER");
        environment.put(
            "SPRING_DATASOURCE_URL",
            database.jdbcUrl().replaceFirst("//[^/]+", address) + "&prepareThreshold=0");
      }
      String nodes = "example.ReleasedNode \"examples:$WITH_STARTER\" " + guarded;
      java(tree, "examples:released:$LIBRARIES:$TOOLS", nodes);
      assertEquals(List.of("new", "old"), database.execute("TABLE audit ORDER BY 1"));
    }
  }

  private void runSpringExamples(Path root, String classPath, String main) throws Exception {
    String output = java(root, classPath, main);
    assertTrue(output.contains("holding the registry's lock"), output);
  }

  private String runPlainExamples(Path root, String classPath, TestDatabase database)
      throws Exception {
    String output = java(root, classPath, "example.PlainExamples");
    assertEquals(List.of("reminded"), database.execute("SELECT note FROM invoice WHERE paid"));
    assertEquals(List.of("70", "130"), database.execute("SELECT balance FROM account ORDER BY id"));
    return output;
  }

  private String java(Path root, String classPath, String main) throws Exception {
    return shell(
        root,
        "exec \"$JAVA_HOME/bin/java\" %s -cp \"%s\" %s".formatted(QUICK_START, classPath, main));
  }

  private void use(TestServer server, TestDatabase database) {
    database.execute(
        "CREATE TABLE account (id int PRIMARY KEY, balance int);"
            + "INSERT INTO account VALUES (7, 100), (9, 100)");
    environment.putAll(server.environment());
    environment.put("DATABASE_URL", database.dsn());
    environment.put("JDBC_URL", database.jdbcUrl());
    environment.put("SPRING_DATASOURCE_URL", database.jdbcUrl());
  }

  private void prepareEnvironment() throws IOException {
    Path bin = Files.createDirectory(directory.resolve("bin"));
    Files.createSymbolicLink(bin.resolve("holdfast"), Path.of(TestServer.resource("BINARY")));
    environment.put("PATH", bin + File.pathSeparator + System.getenv("PATH"));
    environment.put("JAVA_HOME", System.getProperty("java.home"));
    environment.put("MAVEN_OPTS", QUICK_START + " -Dmaven.repo.local=" + privateRepository());
  }

  /** Returns a local repository that shares the user's downloads, but not Holdfast's artifacts. */
  private Path privateRepository() throws IOException {
    Path repository = Files.createDirectory(directory.resolve("repository"));
    try (Stream<Path> groups = Files.list(Path.of(System.getProperty("localRepository")))) {
      for (Path group : groups.filter(path -> !path.endsWith("holdfast")).toList()) {
        Files.createSymbolicLink(repository.resolve(group.getFileName()), group);
      }
    }
    return repository;
  }

  private void copyCheckout() throws Exception {
    Path copy = Files.createDirectories(directory.resolve("clients/java"));
    environment.put("COPY", copy.toString());
    shell(CLIENT, "tar -c --exclude=target --exclude=.reduced-pom.xml . | tar -x -C \"$COPY\"");
  }

  /**
   * An example that starts with an annotation is a class, and one that starts with a package or an
   * import is a file. The others are statements.
   */
  private static void writeExamples(String page, Path sources) throws IOException {
    String classes = blocks(page, "java").filter(code -> code.startsWith("@")).collect(joining());
    String statements =
        blocks(page, "java")
            .filter(code -> !code.matches("(?s)(@|package|import).*"))
            .collect(joining());
    String components =
        Pattern.compile("@Component\nclass (\\w+)")
            .matcher(classes)
            .results()
            .map(match -> ", " + match.group(1) + ".class")
            .collect(joining());
    Files.writeString(
        Files.createDirectories(sources).resolve("Examples.java"),
        template("Examples.java.txt")
            .replace("// CLASSES", classes)
            .replace("/* COMPONENTS */", components)
            .replace("// STATEMENTS", statements));
  }

  private static String commands(String page, String program) {
    return blocks(page, "sh").filter(code -> code.startsWith(program)).collect(joining());
  }

  private static Stream<String> blocks(String page, String language) {
    Pattern block = Pattern.compile("```" + language + "\n(.*?)```", Pattern.DOTALL);
    return block.matcher(page).results().map(match -> match.group(1));
  }

  private static String template(String name) throws IOException {
    try (InputStream resource = PageTest.class.getResourceAsStream("/" + name)) {
      return new String(resource.readAllBytes(), UTF_8);
    }
  }

  /** Runs a script, which must succeed and exit by itself, and returns its output. */
  private String shell(Path workingDirectory, String script) throws Exception {
    Path log = Files.createTempFile(directory, "shell", ".log");
    ProcessBuilder builder = new ProcessBuilder("sh", "-ec", script);
    builder.environment().keySet().removeIf(name -> name.matches("HOLDFAST.*|MAVEN_.*"));
    builder.environment().putAll(environment);
    builder.directory(workingDirectory.toFile()).redirectErrorStream(true);
    Process process = builder.redirectOutput(log.toFile()).start();
    try {
      boolean exited = process.waitFor(5, MINUTES);
      String output = Files.readString(log);
      assertTrue(exited && process.exitValue() == 0, script + "\n" + output);
      return output;
    } finally {
      process.descendants().forEach(ProcessHandle::destroyForcibly);
      process.destroyForcibly();
    }
  }
}
