package holdfast.testsupport;

/**
 * The service of the tests that run once with a server, and once on the PostgreSQL engine. The
 * system property tests.engine selects the engine.
 */
public final class TestLocks {
  /** Whether the locks are in {@link TestDatabase#shared}, and not in {@link TestServer#shared}. */
  public static final boolean ON_ENGINE = Boolean.getBoolean("tests.engine");

  private TestLocks() {}

  /** Runs the CLI against the service, and returns its output. It must succeed. */
  public static String cli(String... arguments) {
    return ON_ENGINE ? TestDatabase.shared().cli(arguments) : TestServer.shared().cli(arguments);
  }
}
