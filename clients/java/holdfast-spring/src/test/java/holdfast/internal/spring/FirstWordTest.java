package holdfast.internal.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class FirstWordTest {
  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      textBlock =
          """
          SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; | SETTING
          /* first */ lock table note                   | SETTING
          SET @n = writes()                             | QUERY
          SET LOCAL ROLE tenant                         | QUERY
          (SELECT 1) UNION (SELECT 2)                   | QUERY
          LOCK TABLE note; DELETE FROM note             | OTHER
          WITH gone AS (DELETE FROM note) SELECT 1      | WITH
          INSERT INTO note VALUES ('; COMMIT')          | ROW_WRITE
          {? = call f()}                                | PROCEDURE
          START TRANSACTION                             | TRANSACTION
          selection                                     | OTHER
          """)
  void onlyTheBeginningCounts(String sql, FirstWord expected) {
    assertEquals(expected, FirstWord.of(sql));
  }

  @ParameterizedTest
  @ValueSource(strings = {"-- select", "# select"})
  void lineCommentIsSkipped(String comment) {
    assertEquals(FirstWord.ROW_WRITE, FirstWord.of(comment + "\nDELETE FROM note"));
  }

  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      quoteCharacter = '"',
      textBlock =
          """
          SELECT 1; DELETE FROM note                           | true
          WITH gone AS (DELETE FROM note) SELECT 1             | true
          CALL fill()                                          | true
          WITH a AS (SELECT 'delete') SELECT 1 FOR UPDATE      | false
          SET search_path = shop; SELECT '; DELETE FROM note'; | false
          BEGIN                                                | false
          BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY     | false
          start transaction; SELECT 1; commit and no chain;    | false
          BEGIN pay(?); END;                                   | true
          BEGIN work_off; END;                                 | true
          BEGIN TRAN UPDATE note SET body = 1 COMMIT           | true
          """)
  void everyStatementOfAScriptMayWrite(String sql, boolean expected) {
    assertEquals(expected, FirstWord.looksLikeWrite(sql));
  }
}
