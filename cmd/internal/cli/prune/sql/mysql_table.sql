-- The name sorts after the marks, so a data-only restore loads the kept marks before their floor.
CREATE TABLE IF NOT EXISTS holdfast_prune_floor (
  domain varbinary(64) NOT NULL, prefix varbinary(512) NOT NULL, number bigint unsigned NOT NULL, PRIMARY KEY (domain, prefix)
) ENGINE=InnoDB
