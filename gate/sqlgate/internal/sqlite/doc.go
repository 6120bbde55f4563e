// Package sqlite implements the SQLite gate. Package sqlgate documents its behaviour.
package sqlite
