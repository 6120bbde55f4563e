package pgsetup

import (
	"cmp"
	"strings"
)

// The flags with which "holdfast engine install" gives a role its rights.
const (
	JobRoleFlag  = "--job-role"
	ReadRoleFlag = "--read-role"
)

// InstallCommand returns the command line that sets up the engine in a schema, and passes a role
// to one of those flags. An empty role becomes a placeholder, and an empty flag is left out.
func InstallCommand(schema, flag, role string) string {
	command := "holdfast engine install"
	if schema != "holdfast" {
		command += " --schema " + shellWord(schema)
	}
	if flag != "" {
		command += " " + flag + " " + shellWord(cmp.Or(role, "ROLE"))
	}
	return command
}

func shellWord(text string) string {
	const plain = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-"
	if strings.Trim(text, plain) == "" {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'"'"'`) + "'"
}
