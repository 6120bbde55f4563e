// Package pgschema holds the tables and functions of the PostgreSQL gate, and assembles
// the script that installs them. The clients' copies of that script are generated from it.
//
// The files name the schema "holdfast", always with its double quotes, so that one
// replacement selects another schema. The signatures of released functions never change,
// because older installers replace those functions.
//
// The script replaces no function of a gate with a higher [Revision]. It writes the revision,
// with the checksum of the functions that it describes, into the body of
// holdfast_guard_saved_options. Released programs compare the bodies of all other functions,
// and fail on a difference unless their role may replace them.
//
// holdfast_guard_save_options drops that line when a lock's options change, until the next
// "holdfast engine install". Revision 1 has the same functions as release 0.8.0, so nothing can
// be lowered yet. Revision 2 must make it keep the line.
package pgschema
