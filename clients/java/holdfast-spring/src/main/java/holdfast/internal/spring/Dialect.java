package holdfast.internal.spring;

import holdfast.Grant;
import holdfast.HoldfastException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;

/** What fencing sends to one kind of database. Refusals are {@link HoldfastException}s. */
public interface Dialect {
  /** Returns whether this dialect is for the database with this JDBC product name. */
  boolean supports(String product);

  /**
   * Arms the database, on a connection that has not begun its transaction.
   *
   * @return why this database cannot fence the grant, or nothing if it can
   */
  Optional<String> arm(Connection connection, Grant grant) throws SQLException;

  /** Prepares to fence the connection's transaction. It sends nothing. */
  Transaction begin(Connection connection);

  /** Returns whether a commit of the connection's transaction could change any data. */
  boolean hasWritten(Connection connection) throws SQLException;

  /** Returns whether a statement has failed only because it ran in a transaction. */
  boolean needsAutoCommit(SQLException error);

  /** One fenced transaction. */
  interface Transaction {
    /** Adds an armed token. */
    void carry(Grant grant) throws SQLException;

    /** Throws unless a commit would now be checked against all tokens. */
    default void seal() {}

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
