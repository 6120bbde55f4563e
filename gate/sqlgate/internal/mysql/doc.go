// Package mysql implements the gate for MySQL and MariaDB whose logic is in stored
// procedures. Its .sql files are the source of every client's install script.
//
// Lock names and tokens are sent as hexadecimal literals. They then mean the same under
// every sql_mode and character set, and need no round trip to prepare a statement.
package mysql
