package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/stagecmd"
)

// TestHiddenCommands: what the program starts of itself refuses what it would
// not start, and is not shown to people.
func TestHiddenCommands(t *testing.T) {
	t.Parallel()
	mine := filepath.Join(t.TempDir(), "holdfast-mine")
	if err := os.Mkdir(mine, 0o700); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string][]string{
		"description":    {stagecmd.WorkerCommand, "surprise"},
		"name":           {stagecmd.WorkerCommand, "{}"},
		"exactly: SPEC":  {stagecmd.WorkerCommand},
		"exactly: DIR":   {stagecmd.SweeperCommand},
		"unknown flag":   {stagecmd.WorkerCommand, "--surprise"},
		"shorthand flag": {stagecmd.SweeperCommand, "-x"},
	} {
		run(t, exit.Usage, nil, args...).says(want)
	}
	for _, dir := range []string{mine, "/", ".", ""} {
		run(t, exit.Failure, nil, stagecmd.SweeperCommand, dir).says("will not be removed")
	}
	if _, err := os.Stat(mine); err != nil {
		t.Error(err)
	}
	var out, errs bytes.Buffer
	if code := cli.Execute([]string{"--help"}, &out, &errs); code != exit.OK {
		t.Errorf("help: exit %d", code)
	}
	if strings.Contains(out.String(), stagecmd.WorkerCommand) || strings.Contains(out.String(), stagecmd.SweeperCommand) {
		t.Errorf("the help shows what is started by the program alone:\n%s", out.String())
	}
}
