import java.sql.DriverManager;
import java.sql.SQLException;

class Batch {
  public static void main(String[] args) throws SQLException {
    try (var connection = DriverManager.getConnection(System.getenv("DATABASE_URL"));
        var insert = connection.prepareStatement("INSERT INTO item VALUES (?)");
        var slow = connection.createStatement()) {
      connection.setAutoCommit(false);
      for (int id = 0; id < 100; id++) {
        insert.setInt(1, id);
        insert.addBatch();
      }
      System.out.println(insert.executeBatch().length);
      connection.commit();
      slow.setQueryTimeout(2);
      try {
        slow.execute("SELECT pg_sleep(3600)");
      } catch (SQLException e) {
        System.out.println(e.getSQLState());
      }
    }
  }
}
