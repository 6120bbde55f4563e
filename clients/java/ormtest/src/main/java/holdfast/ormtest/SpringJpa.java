package holdfast.ormtest;

import static java.util.Objects.requireNonNull;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.MappedSuperclass;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;

/** Hibernate under Spring's transaction manager. */
final class SpringJpa extends SpringJdbc {
  private final EntityManager entities;

  SpringJpa(DataSource pool) {
    this(pool, createFactory(pool));
  }

  private SpringJpa(DataSource pool, EntityManagerFactory factory) {
    super(pool, new JpaTransactionManager(factory));
    entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
  }

  @Override
  public void write(String table, String id) {
    Row row = table.equals("guarded") ? new Guarded() : new Plain();
    row.id = id;
    entities.persist(row);
    entities.flush();
    entities.clear(); // so that the database, not Hibernate, finds a duplicate key
  }

  /** JPA has no nested transactions. */
  @Override
  public void savepoint(Steps steps) throws SQLException {
    execute("SAVEPOINT nested");
    try {
      steps.run(this);
    } catch (SQLException | RuntimeException e) {
      execute("ROLLBACK TO nested");
      entities.clear();
      throw e;
    }
    execute("RELEASE nested");
  }

  private static EntityManagerFactory createFactory(DataSource pool) {
    var bean = new LocalContainerEntityManagerFactoryBean();
    bean.setDataSource(pool);
    bean.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
    bean.setManagedTypes(
        PersistenceManagedTypes.of(Guarded.class.getName(), Plain.class.getName()));
    bean.afterPropertiesSet();
    return requireNonNull(bean.getObject());
  }

  @MappedSuperclass
  abstract static class Row {
    @Id String id = "";
  }

  @Entity(name = "guarded")
  static class Guarded extends Row {}

  @Entity(name = "plain")
  static class Plain extends Row {}
}
