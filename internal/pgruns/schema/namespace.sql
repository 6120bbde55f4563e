-- Creates the schema. IF NOT EXISTS alone would need the right to create one even if it exists.
DO $do$ BEGIN
	IF to_regnamespace('@') IS NULL THEN
		CREATE SCHEMA IF NOT EXISTS @;
	END IF;
END $do$;
