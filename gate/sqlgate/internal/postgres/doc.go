// Package postgres implements the PostgreSQL gate. Package sqlgate documents its behaviour,
// and package pgschema has its tables and functions.
package postgres
