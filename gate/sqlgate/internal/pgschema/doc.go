// Package pgschema holds the tables and functions of the PostgreSQL gate, and assembles
// the script that installs them. The clients' copies of that script are generated from it.
//
// The files name the schema "holdfast", always with its double quotes, so that one
// replacement selects another schema. The signatures of released functions never change,
// because older installers replace those functions.
//
// The script writes [Revision] into the body of each function, and replaces none if it finds a
// higher one. The functions of tables.sql never change, and name no revision.
package pgschema
