package holdfast.migration;

import holdfast.boot.GateMigration;

/** The one migration that the bank adds. */
public class V3__Install_holdfast extends GateMigration {}
