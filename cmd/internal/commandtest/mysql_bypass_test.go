//go:build integration && linux

package commandtest

import (
	"fmt"
	"testing"

	"holdfast/internal/testkit/faultproxy"
)

// bypass returns the options of mysql that lead past the relay.
func (s *mysqlShop) bypass(route string) string {
	s.exec("ALTER USER " + s.name + " REQUIRE NONE")
	switch route {
	case "socket":
		return "--protocol=socket -hlocalhost -S" + s.query("SELECT @@socket")
	case "NAT":
		proxy := faultproxy.For(s.t, faultproxy.Config{Target: fmt.Sprint("127.0.0.1:", s.server.Port())})
		port := proxy.Addr()[len("127.0.0.1:"):]
		s.setenv("MYSQL_TCP_PORT=" + port)
		return "-P" + port
	}
	return fmt.Sprint("-P", s.server.Port())
}

func TestMySQLDirectConnectionStopsTheCommand(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		insert, release := s.brake()
		s.t.Log(s.client(mysql+`-e 'DO 0';`+mysql+s.bypass("TCP")+` -e "`+insert+`"`).expect(1, pastTheRelay, ".env"))
		s.awaitNoSession("info LIKE 'INSERT INTO item%'")
		release()
		s.want("SELECT COUNT(*) FROM item", "0")
	})
}

// The warning came only when the command had ended.
func TestMySQLUnidentifiedConnectionIsReported(t *testing.T) {
	t.Parallel()
	for route, warning := range map[string]string{"socket": pastTheRelay, "NAT": behindAProxy} {
		t.Run(route, func(t *testing.T) {
			onBoth(t, func(s *mysqlShop) {
				direct := s.bypass(route)
				s.setenv(allowUnused)
				open := s.client(`(` + awaitFile("warned") + `echo 'DO 0') | (` + mysql + direct + `)`)
				open.awaitText(warning)
				s.signal("warned")
				open.expect(1, pastTheRelay, unusedRelay)
			})
		})
	}
}

// Direct connections to another database are no reason to stop a command.
func TestMySQLDirectConnections(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		for _, route := range []string{"TCP", "socket", "NAT"} {
			s, other := f.newShop(t), f.newShop(t)
			direct := s.bypass(route)
			s.exec("GRANT ALL ON " + other.database + ".* TO " + s.name)
			s.client(`MYSQL_DATABASE=` + other.database + `;` + mysql + direct + ` -e 'DO SLEEP(1)'`).expect(0)
			if route == "TCP" {
				continue
			}

			// The watch cannot see the job's session, and blamed the web application's.
			s.exec("ALTER USER " + other.name + " REQUIRE NONE")
			job := s.client(`echo started;` + awaitFile("go") + `MYSQL_USER=` + other.name + ` MYSQL_DATABASE=` + other.database + `;` + mysql + direct + ` -e 'DO SLEEP(2)'`)
			job.awaitText("started")
			s.sh(`exec ` + mysql + direct + ` -e 'DO SLEEP(3600)'`)
			s.awaitSession("info = 'DO SLEEP(3600)'")
			s.signal("go")
			job.expect(0)
			s.awaitSession("info = 'DO SLEEP(3600)'")
		}
	})
}

// The watch stopped a command for a report that it read as another user.
func TestMySQLAnotherUserIsStoppedOnlyIfItWrites(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		s, other := f.newShop(t), f.newShop(t)
		s.exec("GRANT PROCESS ON *.* TO " + s.name + "; GRANT SELECT, INSERT ON " + s.database + ".* TO " + other.name)
		direct := fmt.Sprint(mysql, `-e 'INSERT INTO item VALUES (1)'; MYSQL_USER=`, other.name, ";", mysql, "-P", s.server.Port())
		s.client(direct+` -e 'SELECT SLEEP(3) FROM item'`).expect(0, pastTheRelay)
		s.client(`(echo 'BEGIN; INSERT INTO item VALUES (9);'; sleep 3600) | (`+direct+`)`).expect(1, pastTheRelay)
		s.want("SELECT SUM(id) FROM item", "2")
	})
}
