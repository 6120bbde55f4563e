package holdfast.shop;

import org.springframework.data.jpa.repository.JpaRepository;

/** Loads and saves invoices. */
public interface InvoiceRepository extends JpaRepository<Invoice, Integer> {}
