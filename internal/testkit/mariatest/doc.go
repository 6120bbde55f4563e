// Package mariatest starts a real MariaDB or MySQL for tests: a server of its own in a
// temporary directory, that nobody else uses and that ends with the tests.
//
//	func TestMain(m *testing.M) { os.Exit(mariatest.Main(m.Run)) }
//
//	func TestSomething(t *testing.T) {
//		db, err := sql.Open("mysql", mariatest.Shared(t).Database(t))
//
// MariaDB needs the programs mariadb-install-db and mariadbd (Debian: apt-get install
// mariadb-server). MariaDB refuses to run as root: then it runs as user mysql.
// The server is a child of the test binary and is ended by the kernel if that
// dies.
//
// MySQL comes from bin/databases, where make deps installs it. The script mysqld in
// this directory starts it, also for the tests of other languages.
//
// Only tests, and the program bench/gates, import the package; it imports
// nothing of ours. Start reading at [Start].
package mariatest
