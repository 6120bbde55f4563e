//go:build linux || darwin

package supervise

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The shell's exit codes, and EX_USAGE.
const (
	codeUsage         = 64
	codeNotExecutable = 126
	codeNotFound      = 127
	codeSignal        = 128 // plus the signal's number
)

func execErrorf(code int, name, format string, args ...any) *ExecError {
	return &ExecError{Code: code, text: fmt.Sprintf("command %q ", name) + fmt.Sprintf(format, args...)}
}

// execFailure explains an error number of execve(2).
func execFailure(path string, errno syscall.Errno) *ExecError {
	switch errno {
	case unix.ENOEXEC:
		return execErrorf(codeNotExecutable, path, "is not executable: it is neither a program for this machine nor a script that begins with #!")
	case unix.E2BIG:
		return execErrorf(codeNotExecutable, path, "cannot be executed: the arguments and the environment are too long for the system")
	case unix.ENOENT:
		return execErrorf(codeNotFound, path, "cannot be executed: the file, its interpreter or its dynamic loader is not found")
	}
	err := execErrorf(codeNotExecutable, path, "cannot be executed: %v", errno)
	err.Transient = errno == unix.ETXTBSY || errno == unix.ENOMEM || errno.Temporary()
	return err
}

// LookPath finds a command as execvp(3) does. It returns an *ExecError for the
// failures that can be foreseen, so that no lock is acquired in vain.
func LookPath(name string) (string, error) {
	if name == "" {
		return "", &ExecError{Code: codeNotFound, text: "the command name is empty; name a program after --"}
	}
	if strings.ContainsRune(name, '/') {
		if err := checkFile(name); err != nil {
			return "", err
		}
		return name, nil
	}
	var first *ExecError
	for _, path := range inPath(name) {
		err := checkFile(path)
		if err == nil {
			return path, nil
		}
		first = cmp.Or(first, err)
	}
	return "", cmp.Or(first, execErrorf(codeNotFound, name, "not found in PATH"))
}

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) }

func checkFile(path string) *ExecError {
	info, err := os.Stat(path)
	switch {
	case isMissing(err):
		return execErrorf(codeNotFound, path, "not found")
	case err != nil:
		return execErrorf(codeNotExecutable, path, "cannot be executed: %v", err)
	case info.IsDir():
		return execErrorf(codeNotExecutable, path, "is a directory")
	case unix.Faccessat(unix.AT_FDCWD, path, unix.X_OK, unix.AT_EACCESS) != nil || info.Mode()&0o111 == 0:
		return execErrorf(codeNotExecutable, path, "has no execute permission")
	case !info.Mode().IsRegular():
		return execErrorf(codeNotExecutable, path, "is not a regular file")
	}
	return checkInterpreter(path)
}

// checkInterpreter reads the first line of a script as execve(2) does.
func checkInterpreter(path string) *ExecError {
	file, err := os.Open(path)
	if err != nil {
		return nil // a program need not be readable
	}
	defer file.Close()
	head, _ := io.ReadAll(io.LimitReader(file, 256))
	line, _, _ := strings.Cut(string(head), "\n")
	rest, isScript := strings.CutPrefix(line, "#!")
	fields := strings.FieldsFunc(rest, func(r rune) bool { return r == ' ' || r == '\t' })
	switch {
	case len(head) == 0:
		return execErrorf(codeNotExecutable, path, "is empty")
	case !isScript && !bytes.Contains(head, []byte{0}) && !hasBinaryFormats():
		return execFailure(path, unix.ENOEXEC)
	case !isScript:
		return nil
	case len(fields) == 0:
		return execErrorf(codeNotExecutable, path, "names no interpreter after #!")
	case strings.HasSuffix(fields[0], "\r"), len(fields) == 2 && isEnv(fields[0]) && strings.HasSuffix(rest, "\r"):
		return execErrorf(codeNotFound, path, "has Windows (CRLF) line endings, so its interpreter is not found: convert them to LF")
	}
	if info, err := os.Stat(fields[0]); err != nil || info.IsDir() {
		return execErrorf(codeNotFound, path, "cannot be executed: its interpreter %q is not found", fields[0])
	}
	// env starts even if the real interpreter is missing, which would count as a run.
	if len(fields) == 2 && isEnv(fields[0]) && !strings.ContainsAny(fields[1], "=/") && fields[1][0] != '-' && len(inPath(fields[1])) == 0 {
		return execErrorf(codeNotFound, path, "cannot be executed: its interpreter %q is not found in PATH", fields[1])
	}
	return nil
}

func isEnv(interpreter string) bool { return strings.HasSuffix("/"+interpreter, "/env") }

// inPath returns the files of that name in the directories of PATH.
func inPath(name string) (paths []string) {
	dirs, ok := os.LookupEnv("PATH")
	if !ok {
		dirs = "/bin:/usr/bin"
	}
	for dir := range strings.SplitSeq(dirs, ":") {
		path := cmp.Or(dir, ".") + "/" + name
		if _, err := os.Stat(path); !isMissing(err) {
			paths = append(paths, path)
		}
	}
	return paths
}

// hasBinaryFormats reports whether binfmt_misc has handlers, which can run text files.
func hasBinaryFormats() bool {
	entries, _ := os.ReadDir("/proc/sys/fs/binfmt_misc")
	return len(entries) > 2 // "register" and "status"
}
