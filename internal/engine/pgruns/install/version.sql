-- Says what is installed. It is a function, so that a dump of only the structure has it too.
CREATE OR REPLACE FUNCTION @.holdfast_version(
	OUT migration int, OUT revision int, OUT checksum text, OUT relations text[], OUT functions text[])
LANGUAGE sql STABLE AS $body$
	SELECT {{migration}}, {{revision}}, '{{checksum}}', {{relations}}, {{functions}}
$body$;
