// Package mariadb implements the MariaDB gate. Package sqlgate documents its behaviour.
package mariadb
