package runcmd

import (
	"errors"

	"holdfast/cmd/internal/cli/flags"
)

const leftoversFlag = "allow-leftovers"

// errLeftovers fails a command that has exited with 0 before its background work was done.
var errLeftovers = errors.New("processes that outlived the command were terminated, so its work may be incomplete\n" +
	"make the command wait for them; if they are only helpers, such as a tunnel, pass --" + leftoversFlag + " or set " + flags.EnvName(leftoversFlag) + "=1")
