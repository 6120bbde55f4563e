package cli

import (
	"io"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestUnsupportedCommandsSaySo(t *testing.T) {
	onWindows := func(args ...string) error {
		root := NewRoot()
		disableUnsupported(root, "windows")
		root.SetOut(io.Discard)
		root.SetArgs(args)
		return root.Execute()
	}
	for _, name := range unixOnly {
		if err := onWindows(name); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), name+" is not supported on Windows") {
			t.Errorf("%s: %v", name, err)
		}
		if err := onWindows(name, "--help"); err != nil {
			t.Errorf("%s --help: %v", name, err)
		}
	}
	if err := onWindows("version"); err != nil {
		t.Errorf("version: %v", err)
	}
}
