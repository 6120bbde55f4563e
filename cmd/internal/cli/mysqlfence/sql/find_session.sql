-- The session of a client. Without PROCESS, the server shows only those of this user.
-- Format arguments: the client's address and port, the port of this connection, and the newest ID before the command.
SELECT client.id, client.db, CAST(client.user AS BINARY) = CAST(own.user AS BINARY)
FROM information_schema.PROCESSLIST client, information_schema.PROCESSLIST own
WHERE own.id = CONNECTION_ID()
  -- Behind a forwarder the server sees other ports, and a session with this one would be another client's.
  AND SUBSTRING_INDEX(own.host, ':', -1) = '%[3]d'
  -- Other hosts use the same ports. The server may know this host by a name, or by a translated address.
  AND client.host IN ('%[1]s:%[2]d', REPLACE(own.host, ':%[3]d', ':%[2]d'))
  AND client.id > %[4]d
  AND client.db IS NOT NULL
  AND client.command <> 'Connect'
