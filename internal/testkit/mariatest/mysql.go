package mariatest

import (
	"path/filepath"
	"strconv"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
)

// StartMySQL is [Start] for MySQL. The binary log and the performance schema are off
// unless an option turns them on.
func StartMySQL(options ...string) (*Server, error) {
	return start((*Server).createMySQL, false, options)
}

// StartMySQLOnDisk is [StartOnDisk] for MySQL.
func StartMySQLOnDisk(options ...string) (*Server, error) {
	return start((*Server).createMySQL, true, options)
}

func (s *Server) createMySQL(onDisk bool, options []string) (err error) {
	s.isMySQL = true
	root, err := testbin.Root()
	if err != nil {
		return err
	}
	s.dir, err = proc.Account{}.TempDir("mariatest-", onDisk)
	script := filepath.Join(root, "internal", "testkit", "mariatest", "mysqld")
	s.server = proc.Program{Dir: s.dir, Args: append([]string{script, s.dir, strconv.Itoa(s.port)}, options...)}
	return err
}
