// Package stub is the process that becomes a supervised command. It waits until the guardian
// allows the start, and then executes the command.
//
// It is apart from package supervise, and imports very little, because Go initializes a package
// after its imports. The stub therefore runs before the program's libraries are initialized.
package stub

// Command is the hidden subcommand that starts a stub. Its arguments are FD PARENT PATH ARGV….
const Command = "__child"
