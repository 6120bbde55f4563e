package holdfast.ledger;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.TableGenerator;

/** Hibernate takes each ID from a table, in a transaction on a second connection. */
@Entity
public class Booking {
  @Id
  @GeneratedValue(strategy = GenerationType.TABLE, generator = "ids")
  @TableGenerator(name = "ids", allocationSize = 1)
  Long id;
}
