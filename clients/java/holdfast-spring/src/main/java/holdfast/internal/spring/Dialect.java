package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.HoldfastException;
import holdfast.jdbc.JdbcGate;
import holdfast.jdbc.MySqlGate;
import holdfast.jdbc.PostgresGate;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Function;

/** What fencing sends to one kind of database. Refusals are {@link HoldfastException}s. */
public interface Dialect {
  /** Returns the dialect of a gate. The function gives each grant's own gate of that class. */
  static Dialect of(JdbcGate gate, Function<Grant, JdbcGate> gates) {
    return gate instanceof MySqlGate mySql
        ? new MySqlDialect(mySql)
        : new PostgresDialect(gates.andThen(PostgresGate.class::cast));
  }

  /** Returns whether this dialect is for the database with this JDBC product name. */
  boolean supports(String product);

  /**
   * Arms the database, on a connection that has not begun its transaction.
   *
   * @return why this database cannot fence the grant, or nothing if it can
   */
  Optional<String> arm(Connection connection, Grant grant) throws SQLException;

  /**
   * Prepares to fence the connection's transaction. It sends nothing.
   *
   * @param unfenced takes the reason if part of the work was not fenced, and may throw
   */
  Transaction begin(Connection connection, Consumer<String> unfenced);

  /** Returns a text that tells the connection's database from all others. */
  default String locate(Connection connection) throws SQLException {
    return String.valueOf(connection.getMetaData().getURL());
  }

  /** Classifies one of the application's statements. */
  StatementKind kindOf(String sql);

  /** Returns whether the connection is not expected to write. It begins no transaction. */
  default boolean isReadOnly(Connection connection) throws SQLException {
    return connection.isReadOnly();
  }

  /** Returns whether the server would refuse a write in the connection's transaction. */
  boolean refusesWrites(Connection connection) throws SQLException;

  /** Returns whether the server may lag behind the one that was armed. */
  boolean isReplica(Connection connection) throws SQLException;

  /** Returns whether the open transaction cannot carry the grant, as its snapshot is too old. */
  default boolean predates(Connection connection, Grant grant) throws SQLException {
    return false;
  }

  /**
   * Runs a query in autocommit mode without a token, if the dialect can keep it from writing.
   *
   * @return the call's result, or nothing if the query still has to run in a fenced transaction
   */
  default Optional<Object> tryRead(Connection connection, Statement query, JdbcCall call)
      throws SQLException {
    return Optional.empty();
  }

  /** Returns whether a commit of the connection's transaction could change any data. */
  boolean hasWritten(Connection connection) throws SQLException;

  /** Returns whether a statement in autocommit mode must not be put into a transaction. */
  boolean needsAutoCommit(Connection connection, StatementKind kind, String sql)
      throws SQLException;

  /** Returns whether a statement can end the transaction around it without notice. */
  default boolean mayCommitUnseen(String sql) {
    return false;
  }

  /** Returns whether the server has an open transaction, whatever JDBC's mode is. */
  boolean isInTransaction(Connection connection) throws SQLException;

  /**
   * Joins a connection in autocommit mode to an armed token.
   *
   * @return the call that leaves it, or nothing behind a pooler or with an older gate
   */
  Optional<JdbcCall> join(Connection connection, Grant grant) throws SQLException;

  /** Returns what the connection's role lacks, if the database has a gate that it may not use. */
  Optional<String> missingRights(Connection connection) throws SQLException;

  /** Keeps work that runs despite a refusal from changing data before the rollback. */
  default void disable(Connection connection) throws SQLException {}

  /** One fenced transaction. */
  interface Transaction {
    /** Adds an armed token. */
    void carry(Grant grant) throws SQLException;

    /** Runs before a change of role that precedes the tokens. */
    default void saveRole() throws SQLException {}

    /** Notes work that may set a savepoint, or end the transaction without an error. */
    default void noteOpaqueWork() {}

    /** Notes the error of a statement. */
    default void noteError(SQLException error) {}

    /** Returns whether a batch or procedure that failed would keep its writes with autocommit. */
    default boolean keepsPartialWork() {
      return false;
    }

    /** Throws unless a commit would now be checked against all tokens. */
    default void seal() throws SQLException {}

    /** Like {@link #seal}, if the work was one successful write of rows. */
    default void sealOneWrite() throws SQLException {
      seal();
    }

    /** Throws unless the commit that has just returned is durable. */
    default void confirm() {}

    /** Returns the gate's reason for a failed commit or a lost connection, if it has one. */
    default Optional<HoldfastException> explain(SQLException error) {
      return Optional.empty();
    }

    /** Forgets the transaction. */
    default void close() {}
  }
}
