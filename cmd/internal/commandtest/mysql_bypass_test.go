//go:build integration && linux

package commandtest

import (
	"fmt"
	"testing"

	"holdfast/internal/harness/faultproxy"
	"holdfast/internal/testkit/testwait"
)

func TestMySQLDirectConnections(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		for _, route := range []string{"TCP", "socket", "NAT"} {
			s, other := f.newShop(t), f.newShop(t)
			direct := fmt.Sprint("-P", s.server.Port())
			switch route {
			case "socket":
				direct = "--protocol=socket -hlocalhost -S" + s.query("SELECT @@socket")
			case "NAT":
				proxy := faultproxy.For(t, faultproxy.Config{Target: fmt.Sprint("127.0.0.1:", s.server.Port())})
				port := proxy.Addr()[len("127.0.0.1:"):]
				direct = "-P" + port
				s.setenv("MYSQL_TCP_PORT=" + port)
			}
			s.exec("ALTER USER " + s.name + " REQUIRE NONE; GRANT ALL ON " + other.database + ".* TO " + s.name)
			s.client(`MYSQL_DATABASE=` + other.database + `;` + mysql + direct + ` -e 'DO SLEEP(1)'`).expect(0)

			insert, release := s.brake()
			t.Log(s.client(mysql+`-e 'DO 0';`+mysql+direct+` -e "`+insert+`"`).expect(1, pastTheRelay, ".env"))
			testwait.Until(t, "the end of the statement", func() bool { return s.sessions("info LIKE 'INSERT INTO item%'") == "0" })
			release()
			s.want("SELECT COUNT(*) FROM item", "0")
		}
	})
}
