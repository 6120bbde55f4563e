package holdfast.bank;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import java.util.UUID;

/** A row of the table that jobs and requests share. */
@Entity
public class Posting {
  @Id String id = UUID.randomUUID().toString();
  String note = "";

  /** Creates a posting that is not saved yet. */
  public static Posting of(String note) {
    Posting posting = new Posting();
    posting.note = note;
    return posting;
  }
}
