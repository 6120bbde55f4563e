//go:build integration

package commandtest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/faultproxy"
)

// installDrivers provides the Python drivers that only these tests use.
var installDrivers = sync.OnceValue(func() error {
	out, err := exec.Command(python, "-m", "pip", "install", "--quiet", "--no-deps", "--target", "../../../bin/mysql-drivers", "--requirement", "testdata/mysql-drivers.txt").CombinedOutput()
	if err != nil {
		return fmt.Errorf("pip: %w\n%s", err, out)
	}
	return nil
})

func (s *mysqlShop) useDriver(driver string) {
	if driver != "mysqlclient" {
		check(s.t, installDrivers())
		s.setenv("PYTHONPATH=../../../../bin/mysql-drivers")
	}
}

const flywayMigrate = `mvn -q --ignore-transitive-repositories -f flyway flyway:migrate`

func (s *mysqlShop) useFlyway() {
	s.setenv(fmt.Sprintf("FLYWAY_URL=jdbc:mysql://localhost:%d/%s?sslMode=REQUIRED&rewriteBatchedStatements=true", s.server.Port(), s.database),
		"FLYWAY_USER="+s.name, "FLYWAY_PASSWORD="+password, "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
	s.exec("DROP TABLE item")
}

// Each program runs directly and under --fence, and must print and store the same.
func TestMySQLProgramsBehaveAsDirectly(t *testing.T) {
	t.Parallel()
	const dumpAndRestore = mysql + `-e 'INSERT INTO item VALUES (1), (2)';` + mysqldump + `item >"$SCRATCH/dump";` +
		mysql + `-e 'DROP TABLE item';` + mysql + `<"$SCRATCH/dump"; grep -A2 INSERT "$SCRATCH/dump"`
	type program struct {
		name, variable, script, rows string
		prepare                      func(*mysqlShop)
	}
	programs := []program{
		{name: "mysql", rows: "1", script: mysql + `--force --compress <mysql_session.sql`},
		{name: "mysqldump", rows: "2", script: dumpAndRestore},
		{name: "Django", rows: "1", script: `"$PYTHON" -m django migrate --settings shop.mysql_settings`},
		{name: "Flyway", rows: "1", variable: "FLYWAY_URL", script: flywayMigrate, prepare: func(s *mysqlShop) {
			s.useFlyway()
			s.keepGateApart()
		}},
		{name: "Knex", rows: "1", variable: "DATABASE_URL", script: `NODE_PATH=../../../../clients/ormtest/node/node_modules node knex.cjs`, prepare: func(s *mysqlShop) {
			address, _, _ := strings.Cut(s.url("mysql"), "?")
			s.setenv("DATABASE_URL=" + address + `?ssl={"rejectUnauthorized":false}`)
		}},
	}
	for _, driver := range mysqlDrivers {
		programs = append(programs, program{name: driver, rows: "4", script: `touch "$SCRATCH/wake"; "$PYTHON" mysql_job.py ` + driver,
			prepare: func(s *mysqlShop) { s.useDriver(driver) }})
	}
	for _, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			eachFlavor(t, func(t *testing.T, f *flavor) {
				direct, fenced := f.newShop(t), f.newShop(t)
				if p.prepare != nil {
					p.prepare(direct)
					p.prepare(fenced)
				}
				fenced.install()
				want := strings.ReplaceAll(direct.sh(p.script).expect(0), direct.database, fenced.database)
				if got := fenced.run(p.script, "--fence", cmp.Or(p.variable, "MYSQL_HOST")).expect(0); got != want {
					t.Errorf("fenced:\n%s\ndirectly:\n%s", got, want)
				}
				direct.want("SELECT COUNT(*) FROM item", p.rows)
				fenced.want("SELECT COUNT(*) FROM item", p.rows)
			})
		})
	}
}

// The gate's tables made Flyway refuse a first migration. run names the cure.
func TestMySQLFlywayNeedsTheGateApart(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.useFlyway()
		s.removeGate()
		s.run(flywayMigrate, "--fence", "FLYWAY_URL").expect(1, "create "+s.database+"_holdfast")
		s.createGateDatabase()
		s.run(flywayMigrate, "--fence", "FLYWAY_URL").expect(0)
	})
}

// Each form must work for --fence, --arm and --dsn.
func TestMySQLAddressForms(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.install()
		s.exec("ALTER USER " + s.name + " REQUIRE NONE") // only --fence uses TLS without being asked
		login, place := s.name+":"+encodedPassword+"@", "/"+s.database
		for _, form := range []string{
			"mysql://" + login + "HOST" + place, "mysql2://" + login + "HOST" + place + "?pool=5&reconnect=true",
			"mysql+pymysql://" + login + "HOST" + place + "?charset=utf8mb4", "mariadb://" + login + "HOST" + place, "trilogy://" + login + "HOST" + place,
			"jdbc:mysql://HOST" + place + "?useSSL=true&user=" + s.name + "&password=" + encodedPassword, "jdbc:mariadb://HOST" + place + "?sslMode=trust",
			s.name + ":" + password + "@tcp(HOST)" + place + "?parseTime=true&tls=skip-verify", "mysql://" + login + "tcp(HOST)" + place + "?x-migrations-table=m",
		} {
			before, after, _ := strings.Cut(form, "HOST")
			s.setenv("DATABASE_URL="+before+fmt.Sprint("localhost:", s.server.Port())+after, "BEFORE="+before, "AFTER="+after)
			s.fenced(`at=${DATABASE_URL#"$BEFORE"}; at=${at%"$AFTER"}; MYSQL_HOST=${at%:*} MYSQL_TCP_PORT=${at#*:};`+
				mysql+`-e 'SELECT "recorded" FROM holdfast_gate_connection WHERE conn = CONNECTION_ID()'`).expect(0, "recorded")
			s.sh(`export HOLDFAST_DSN="$DATABASE_URL"; holdfast run "$MYSQL_USER" --ttl 5m --arm mysql -- holdfast gate show --kind mysql --lock "$MYSQL_USER"`).expect(0)
		}
		s.want("SELECT COUNT(*) FROM holdfast_gate_connection", "0")
	})
}

func TestMySQLMistakesAreFoundBeforeTheCommand(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		refused := func(url string, code int, text string, flags ...string) {
			s.t.Helper()
			s.setenv("DATABASE_URL=" + url)
			s.t.Log(s.fenced("exit 9", flags...).expect(code, text))
		}
		url := s.url("mysql")
		refused(url+"&socket=/run/mysqld.sock", 64, "Unix socket")
		refused("app:hunter2@unix(/run/mysqld.sock)/shop", 64, "Unix socket")
		refused(url+"&ssl-cert=/client.pem", 64, "ssl-cert")
		refused(strings.Replace(url, "VERIFY_CA", "VERIFY_IDENTITY", 1), 64, "VERIFY_CA")
		refused(strings.Replace(url, "/"+s.database, "/", 1), 64, "no database")
		refused("mysql://app:hunter2/x@localhost/shop", 64, "percent-encode")
		refused("jdbc:mysql://a,b/shop?user=app&password=hunter2", 64, "one host")
		refused(url, 64, "one exclusive holder", "--limit", "2")
		refused(url, 1, "exclusively", "--shared")
		refused(strings.Replace(url, "hunter2", "hunter22", 1), 1, "Access denied")
		refused(strings.Replace(url, "/"+s.database, "/missing", 1), 1, "missing")

		proxy := faultproxy.For(s.t, faultproxy.Config{Target: fmt.Sprint("127.0.0.1:", s.server.Port()), NewFilter: inventIDs})
		refused(strings.Replace(url, fmt.Sprint("localhost:", s.server.Port()), proxy.Addr(), 1), 1, "direct address", "--trust-proxy")

		s.exec("DROP PROCEDURE holdfast_admit; REVOKE CREATE ROUTINE ON " + s.database + ".* FROM " + s.name)
		refused(url, 1, "CREATE ROUTINE")
		s.exec("REVOKE EXECUTE, ALTER ROUTINE ON " + s.database + ".* FROM " + s.name + "; DELETE FROM mysql.procs_priv WHERE user = '" + s.name + "'; FLUSH PRIVILEGES")
		refused(url, 1, "this user needs EXECUTE")
		refused("Server=db;Uid=app;Pwd=hunter2", 64, "PostgreSQL or MySQL")
	})
}

// inventIDs changes the connection ID of the greeting, as ProxySQL does.
func inventIDs(*faultproxy.Conn) faultproxy.Filter {
	greeted := false
	return func(_ faultproxy.Direction, data []byte) []byte {
		if !greeted {
			greeted = true
			data[4+strings.IndexByte(string(data[4:]), 0)+3]++
		}
		return data
	}
}

// Only root can start a process as another user.
func TestMySQLOtherUsersAreRefused(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		port, err := s.client(`echo "port $MYSQL_TCP_PORT"; exec sleep 3600`).AwaitOutput(regexp.MustCompile(`port \d+`))
		check(s.t, err)
		s.setenv("MYSQL_TCP_PORT=" + port[len("port "):])
		s.sh(mysql + "-e 'DO 0'").expect(0)
		s.sh("MYSQL_PWD=wrong "+mysql+"-e 'DO 0'").expect(1, "Access denied")
		if os.Getuid() == 0 {
			account, err := proc.AccountOf("nobody")
			check(s.t, err)
			other := command{s.t, &proc.Program{Args: []string{"sh", "-c", mysql + "-e 'DO 0'"}, Env: s.env, Dir: "/", Account: account}}
			check(s.t, other.Start())
			other.expect(1, "operating system user")
			s.name += "/child"
			s.client("setpriv --reuid=nobody " + mysql + "-e 'DO 0'").expect(0)
		}
	})
}

func TestArmWarnsOfADatabaseWithoutGuards(t *testing.T) {
	const warning = "does not fence an unedited program"
	t.Run("PostgreSQL", func(t *testing.T) {
		s := newShop(t)
		s.setenv("HOLDFAST_DSN=" + s.url("postgres"))
		s.run("true", "--arm=postgres").expect(0, warning, "--fence")
		s.start(binary, "gate", "sql", "install", "--table", "item", "--lock", s.name).expect(0)
		s.run("true", "--arm=postgres").lacks(0, warning)
	})
	onBoth(t, func(s *mysqlShop) {
		s.run("true", "--arm=mysql").expect(0, warning, "--fence")
		s.install("--table", "item", "--lock", s.name)
		s.run("true", "--arm=mysql").lacks(0, warning)
	})
}

// Beside a gate in the other database, the script created a second one.
func TestMySQLScriptRefusesASecondGate(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		const script = `holdfast gate sql install --kind mysql --print >"$SCRATCH/script";` + mysql + `<"$SCRATCH/script"`
		apart, among := f.newShop(t), f.newShop(t)
		apart.keepGateApart()
		apart.install()
		apart.sh(script).expect(1, "second gate", apart.database+"_holdfast")
		apart.want("SELECT COUNT(*) FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()", "0")
		apart.sh(`MYSQL_DATABASE=${MYSQL_DATABASE}_holdfast;` + script).expect(0)

		among.sh(script).expect(0)
		among.createGateDatabase()
		among.sh(`MYSQL_DATABASE=${MYSQL_DATABASE}_holdfast;`+script).expect(1, "second gate")
	})
}

// MariaDB Connector/C 3.4 does not verify a server at 127.0.0.1, which was the relay's address.
func TestMySQLRelayDoesNotPassForALocalServer(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		for url, host := range map[string]string{
			s.url("mysql"):         "@127.0.0.2:",
			s.url("mysql+pymysql"): "@127.0.0.1:",
			strings.Replace(s.url("mysql"), "VERIFY_CA", "REQUIRED", 1): "@127.0.0.1:",
		} {
			s.setenv("DATABASE_URL=" + url)
			s.fenced(`echo "@${DATABASE_URL##*@}"`).expect(0, host)
		}
	})
}

// A port in my.cnf overrides MYSQL_TCP_PORT, and led the recipe past the relay.
func TestMySQLPage(t *testing.T) {
	page, err := os.ReadFile("../../../docs/guides/fence-a-command.md")
	check(t, err)
	line := regexp.MustCompile(`(?m)^holdfast run billing --fence MYSQL_HOST.*`).FindString(string(page))
	onBoth(t, func(s *mysqlShop) {
		s.exec("ALTER USER " + s.name + " REQUIRE NONE")
		s.sh(`printf '[client]\nport=%s\n' "$MYSQL_TCP_PORT" >"$SCRATCH/my.cnf"`).expect(0)
		s.sh(`cd "$SCRATCH"; export MYSQL_HOME="$SCRATCH"; echo 'INSERT INTO item SELECT COUNT(*) FROM holdfast_gate_connection WHERE conn = CONNECTION_ID()' >billing.sql` + "\n" + strings.Replace(line, "billing", s.name, 1)).expect(0)
		s.want("SELECT SUM(id) FROM item", "1")
	})
}
