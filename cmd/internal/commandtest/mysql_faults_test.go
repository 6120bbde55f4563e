//go:build integration

package commandtest

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"holdfast/internal/testkit/testwait"
)

var mysqlDrivers = []string{"mysqlclient", "oracle-pool", "mariadb-pool"}

// With holdfast_join as their init_command, these drivers lost its error, lent the refused
// connection again, or reset the joined one. The control has no fence.
func TestMySQLStaleDrivers(t *testing.T) {
	t.Parallel()
	for _, driver := range mysqlDrivers {
		t.Run(driver, func(t *testing.T) {
			eachFlavor(t, func(t *testing.T, f *flavor) {
				for _, c := range []struct{ flag, argument, rows string }{
					{"--arm=mysql", "", "4"}, {"--arm=mysql", " join", "1"}, {"--fence=MYSQL_HOST", "", "1"},
				} {
					s := f.newShop(t)
					s.useDriver(driver)
					old, revoke := s.stubborn(`"$PYTHON" mysql_job.py `+driver+c.argument, c.flag)
					old.awaitText("paused")
					revoke()
					s.run("true", "--arm=mysql").expect(0)
					s.signal("wake")
					old.awaitText("finished")
					s.want("SELECT COUNT(*) FROM item", c.rows)
				}
			})
		})
	}
}

// Killing the statement left the table crashed. In the control, the statement holds GET_LOCK.
func TestMySQLTakeoverDuringOptimize(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		s := f.newShop(t)
		s.install()
		engine := map[string]string{"MySQL": "MyISAM", "MariaDB": "Aria"}[f.name]
		s.exec(`CREATE TABLE archive (id int, a char(64), b char(64)) ENGINE=` + engine + `; INSERT INTO item VALUES (0)` + strings.Repeat(", (0)", 499) +
			`; INSERT INTO archive SELECT FLOOR(RAND() * 1000), SHA2(RAND(), 256), SHA2(RAND(), 256) FROM item a, item b; ALTER TABLE archive ADD KEY (a), ADD KEY (b)`)
		const optimize, lock = `exec ` + mysql + `-e "OPTIMIZE TABLE archive"`, `-e "DO GET_LOCK(DATABASE(), 600); `
		for i, start := range []func(script string) command{
			func(script string) command { return s.sh(strings.Replace(script, `-e "`, lock, 1)) },
			func(script string) command { return s.client(script) },
		} {
			s.exec(fmt.Sprint("DELETE FROM archive WHERE id = ", i))
			first := start(optimize)
			s.awaitSession("info LIKE 'OPTIMIZE%' AND state LIKE 'Repair%'")
			check(t, first.Signal(syscall.SIGTERM))
			start(mysql+`-e "CHECK TABLE archive FAST"`).lacks(0, "crashed")
			s.sh(mysql+`-e "CHECK TABLE archive"`).expect(0, "status\tOK")
		}
	})
}

// The statement waits for the test, so it outlasts run's own attempt to end it.
func TestMySQLWaitsForAStatementThatCannotRollBack(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec("ALTER TABLE item ENGINE=MyISAM")
		insert, release := s.brake()
		first := s.client(`exec ` + mysql + `-e "SET innodb_lock_wait_timeout = 600; ` + insert + `"`)
		s.awaitSession("info LIKE 'INSERT INTO item%'")
		check(s.t, first.Signal(syscall.SIGTERM))
		first.expect(128+int(syscall.SIGTERM), "left to the next holder")
		second := s.client(mysql + `-e 'SELECT CONCAT(COUNT(*), " rows") FROM item'`)
		second.awaitText("waiting for an earlier holder")
		release()
		s.t.Log(second.expect(0, "may not roll back", "1 rows"))
	})
}

// A pooler does not see a GET_LOCK in a procedure, and so moved the job to another session.
func TestMySQLJobBehindAPooler(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install()
		s.setenv("POOLER="+startPooler(s.t, s.server.Port()), "MYSQL_USER=root", "MYSQL_PWD=")
		s.sh(`"$PYTHON" mysql_scope.py pooler `+s.name).expect(0, "refused")
		s.want("SELECT COUNT(*) FROM item", "1")
	})
}

// The scope left its token in the current database, and took an open read for a forgotten commit.
func TestMySQLHealthyScopes(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install()
		s.sh(`"$PYTHON" mysql_scope.py healthy ` + s.name).expect(0)
		s.want("SELECT GROUP_CONCAT(id ORDER BY id) FROM item", "1,2,3")
		s.want("SELECT COUNT(*) FROM holdfast_gate_connection", "0")
	})
}

// The scope committed a write that returns rows, because PyMySQL's flags did not show it.
func TestMySQLScopeCommitsNoDryRun(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.keepGateApart()
		s.install()
		s.exec("INSERT INTO item VALUES (1); CREATE FUNCTION emptied() RETURNS int BEGIN DELETE FROM item; RETURN 1; END")
		s.sh(`"$PYTHON" mysql_scope.py dry-run ` + s.name).expect(0)
		s.want("SELECT COUNT(*) FROM item", "1")
	})
}

// startPooler follows the published rule of ProxySQL and RDS Proxy: statements may go to any
// session until the client calls GET_LOCK. It serves only a user without a password or TLS.
func startPooler(t testing.TB, port int) (itsPort string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go multiplex(client, fmt.Sprint("127.0.0.1:", port))
		}
	}()
	return fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
}

func multiplex(client net.Conn, address string) {
	defer client.Close()
	var sessions [2]net.Conn
	for i := range sessions {
		session, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		defer session.Close()
		sessions[i] = session
	}
	// The client notices the loss of a session only if it is pinned to that.
	var isPinned, isLost atomic.Bool
	go func() {
		_, _ = io.Copy(client, sessions[0])
		if isLost.Store(true); isPinned.Load() {
			client.Close()
		}
	}()
	// The second session repeats the login, and any switch of its method with an empty password.
	login := readPacket(client)
	readPacket(sessions[1])
	_, _ = sessions[1].Write(login)
	if reply := readPacket(sessions[1]); len(reply) > 4 && reply[4] == 0xfe {
		_, _ = sessions[1].Write([]byte{0, 0, 0, 3})
		readPacket(sessions[1])
	}
	go func() { _, _ = io.Copy(client, sessions[1]) }()
	for packet := login; packet != nil; packet = readPacket(client) {
		isPinned.CompareAndSwap(false, bytes.Contains(packet, []byte("SELECT GET_LOCK(")))
		if !isPinned.Load() && (isLost.Load() || bytes.Contains(packet, []byte("INSERT"))) {
			_, _ = sessions[1].Write(packet)
		} else {
			_, _ = sessions[0].Write(packet)
		}
	}
}

// readPacket returns nil after an error. It is for packets below 64 KiB.
func readPacket(r io.Reader) []byte {
	packet := make([]byte, 4)
	if _, err := io.ReadFull(r, packet); err != nil {
		return nil
	}
	packet = append(packet, make([]byte, int(packet[0])|int(packet[1])<<8)...)
	if _, err := io.ReadFull(r, packet[4:]); err != nil {
		return nil
	}
	return packet
}

// Each kind of holder pauses with an open transaction, and each kind of successor ends that.
func TestMySQLBlocksScopesAndTheFlagFenceEachOther(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		for _, c := range []struct{ kind, schema string }{{"block", ""}, {"scope", ""}, {"block", "_holdfast"}, {"scope", "_holdfast"}} {
			s := f.newShop(t)
			if c.schema != "" {
				s.keepGateApart()
				if f.name == "MySQL" { // on MariaDB, Python finds the gate by itself
					s.setenv("SCHEMA=" + s.database + c.schema)
				}
			}
			s.install("--table", "item", "--lock", s.name)
			const pause = `echo "BEGIN; INSERT INTO item VALUES (9); SELECT 'paused';";`
			old, revoke := s.stubborn(`(`+pause+awaitFile("flag")+`echo 'COMMIT;') | `+mysql, "--fence=MYSQL_HOST")
			old.awaitText("paused")
			revoke()
			middle, revoke := s.stubborn(`"$PYTHON" mysql_scope.py ` + c.kind)
			middle.awaitText("paused")
			s.signal("flag")
			old.wait()
			revoke()
			s.client(mysql + `-e 'INSERT INTO item VALUES (2)'`).expect(0)
			s.signal("wake")
			middle.awaitText("refused")
			s.want("SELECT GROUP_CONCAT(id) FROM item", "2")
		}
	})
}

// A scope under the flag shares its connection's record, and must not delete it when it leaves.
func TestMySQLScopeUnderTheFlag(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		const call = `('$HOLDFAST_LOCK', '$HOLDFAST_TOKEN');`
		old, revoke := s.stubborn(`(echo "CALL holdfast_join`+call+` CALL holdfast_leave`+call+` SELECT 'paused';";`+
			awaitFile("wake")+`echo 'INSERT INTO item VALUES (1);') | `+mysql, "--fence=MYSQL_HOST")
		old.awaitText("paused")
		revoke()
		s.client("true").expect(0)
		s.signal("wake")
		old.wait()
		s.want("SELECT COUNT(*) FROM item", "0")
	})
}

// A statement outlives its client. Without --fence, it inserts after the next holder has run.
func TestMySQLTerminatedBackfill(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		for _, c := range [][2]string{{"--fence=MYSQL_HOST", "0"}, {"--arm=mysql", "1"}} {
			insert, release := s.brake()
			first := s.run(`exec `+mysql+`-e "`+insert+`"`, c[0])
			s.awaitSession("info LIKE 'INSERT INTO item%'")
			check(s.t, first.Signal(syscall.SIGTERM))
			first.expect(128 + int(syscall.SIGTERM))
			s.run("true", c[0]).expect(0)
			release()
			testwait.Until(s.t, "the end of the statement", func() bool { return s.sessions("info LIKE 'INSERT INTO item%'") == "0" })
			s.want("SELECT COUNT(*) FROM item", c[1])
		}
	})
}
