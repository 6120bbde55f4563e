//go:build linux || darwin

package stub

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// A guardian cancels the start by closing its socket. The parent-death signal usually follows so
// soon that it would hide a command that had started anyway. Here the test is the guardian, and lives on.
func TestCommandStartsOnlyIfTheGuardianAllowsIt(t *testing.T) {
	for _, allowed := range []bool{true, false} {
		pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
		if err != nil {
			t.Fatal(err)
		}
		syscall.CloseOnExec(pair[0])
		syscall.CloseOnExec(pair[1])
		guardian, stub := os.NewFile(uintptr(pair[0]), "guardian"), os.NewFile(uintptr(pair[1]), "stub")
		var output strings.Builder
		cmd := exec.CommandContext(t.Context(), os.Args[0], Command, "3", strconv.Itoa(os.Getpid()), "/bin/sh", "sh", "-c", "echo ran")
		cmd.ExtraFiles, cmd.Stdout = []*os.File{stub}, &output
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		stub.Close()
		ready := make([]byte, 1)
		if _, err = guardian.Read(ready); err == nil && allowed {
			_, err = guardian.Write(ready)
		}
		guardian.Close()
		if exit := cmd.Wait(); err != nil || (exit == nil) != allowed || (output.String() == "ran\n") != allowed {
			t.Errorf("allowed %v: got the output %q and the exit %v (%v)", allowed, &output, exit, err)
		}
	}
}
