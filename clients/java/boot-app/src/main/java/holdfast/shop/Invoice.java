package holdfast.shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

/** A row of the guarded table. It has no version column, so only the gate prevents lost updates. */
@Entity
public class Invoice {
  @Id int id;
  String note = "";

  /** Appends to the note. */
  public void annotate(String text) {
    note += text + ";";
  }
}
