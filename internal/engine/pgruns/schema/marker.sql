-- Stops the clients and installers of 0.15.0 and earlier, which would create their own tables beside these. They
-- read this view before they create anything. It needs no row, so it survives a dump of only the structure.

CREATE OR REPLACE FUNCTION @.holdfast_lock_open()
RETURNS int LANGUAGE plpgsql STABLE AS $body$
-- Holdfast engine revision 6 is what the command of 0.15.0 looks for, so that it reads the view whatever its role.
BEGIN
	RAISE 'this database has the engine of Holdfast 0.16, which this client or migration is too old to use: '
		'upgrade it to 0.16 or later';
END
$body$;

CREATE OR REPLACE VIEW @.holdfast_lock_domain AS SELECT @.holdfast_lock_open() AS version;

GRANT EXECUTE ON FUNCTION @.holdfast_lock_open() TO PUBLIC;
GRANT SELECT ON @.holdfast_lock_domain TO PUBLIC;
