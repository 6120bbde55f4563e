package holdfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.jdbc.PostgresEngine;
import holdfast.testsupport.Releases;
import holdfast.testsupport.TestDatabase;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Meets the engine of 0.15.0, whose clients a migration locks out. */
class EngineUpgradeTest extends EngineFixture {
  private static final String RELEASE = "b2808135";
  private static final String CONTENTS =
      """
      SELECT concat(oid, relname) FROM pg_class WHERE relnamespace = 'holdfast'::regnamespace
      UNION ALL SELECT concat(oid, prosrc) FROM pg_proc WHERE pronamespace = 'holdfast'::regnamespace
      UNION ALL SELECT l::text FROM holdfast.holdfast_lock AS l
      UNION ALL SELECT s::text FROM holdfast.holdfast_lock_session AS s
      ORDER BY 1""";

  @Test
  void onlyTheCommandMigratesAUsedEngine() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      Releases.restore(RELEASE, "pglock.pgdump", own);
      own.execute("UPDATE holdfast.holdfast_lock_session SET heard = heard - ttl - ttl");
      List<String> before = own.execute(CONTENTS);
      HoldfastClient newer = connect(builder(own.jdbcUrl()));
      String installSql = PostgresEngine.installSql(List.of(), List.of());
      List<Throwable> refusals =
          List.of(
              assertThrows(InvalidException.class, () -> newer.acquire(name, WAIT)),
              assertThrows(InvalidException.class, () -> newer.inspect(name)),
              assertThrows(AssertionError.class, () -> own.execute(installSql)).getCause());
      for (Throwable refusal : refusals) {
        assertTrue(
            refusal.getMessage().contains("run: holdfast engine install"), refusal::toString);
      }
      assertEquals(before, own.execute(CONTENTS));

      own.cli("engine", "install");
      assertTrue(newer.acquire(name, WAIT).isHeld());
    }
  }

  @Test
  void firstLockMigratesAnUnusedEngine() throws Exception {
    try (TestDatabase own = TestDatabase.create()) {
      Releases.restore(RELEASE, "pglock.pgdump", own);
      own.execute("TRUNCATE holdfast.holdfast_lock, holdfast.holdfast_lock_session CASCADE");
      own.execute("TRUNCATE holdfast.holdfast_lock_request CASCADE");
      assertTrue(connect(builder(own.jdbcUrl())).acquire(name, WAIT).isHeld());
      String old = "SELECT relname FROM pg_class WHERE relname = 'holdfast_lock'";
      assertEquals(List.of(), own.execute(old));
    }
  }
}
