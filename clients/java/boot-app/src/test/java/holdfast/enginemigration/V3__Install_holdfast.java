package holdfast.enginemigration;

import holdfast.boot.EngineMigration;

/** The one migration of an application whose role owns nothing. */
public class V3__Install_holdfast extends EngineMigration {
  /** The application's role. */
  public static final String ROLE = "engine_app";

  /** Gives that role its rights. */
  public V3__Install_holdfast() {
    super(ROLE);
  }
}
