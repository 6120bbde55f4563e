// Command holdfast is the lock service and its command-line tools. The commands
// are implemented in cmd/internal/cli; the tests here drive the whole binary.
package main

import (
	"os"

	"holdfast/cmd/internal/cli"
	"holdfast/cmd/internal/cli/argv"
	"holdfast/cmd/internal/cli/buildinfo"
	_ "holdfast/cmd/internal/cli/gcpolicy/firstgc"
)

// version is set by the release build: -ldflags "-X main.version=v1.2.3".
var version string

func main() {
	argv.HidePasswords()
	buildinfo.Version = version
	os.Exit(cli.Execute(os.Args[1:], os.Stdout, os.Stderr))
}
