//go:build integration

package foreign

import (
	"crypto/tls"
	"database/sql"
	"errors"
	"net"
	"strings"
	"testing"

	"holdfast"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/dnstest"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/tlstest"
)

// take takes and gives back a lock on the system at an address.
func take(t *testing.T, address string, ca *tlstest.CA) (*System, error) {
	t.Helper()
	s, err := Parse(address, func() *tls.Config { return &tls.Config{RootCAs: ca.Pool()} })
	if err != nil {
		t.Fatal(err)
	}
	line, err := s.Open(t.Context(), &holdfast.Options{})
	if err != nil {
		return s, err
	}
	defer lockertest.Close(line)
	lock, err := line.Efficiency.Acquire(t.Context(), "a")
	if err != nil {
		return s, err
	}
	return s, lock.Release(t.Context())
}

// PostgreSQL begins TLS after a greeting, so it has a way of its own. No connection
// may go without, although the server takes such ones as well.
func TestPostgresTLS(t *testing.T) {
	t.Parallel()
	ca, other := tlstest.NewCA(t, "ours"), tlstest.NewCA(t, "another")
	c, err := pgtest.Start("log_connections=on")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Stop() })
	db, err := sql.Open("pgx", c.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	cert, key := ca.Issue(tlstest.Certificate{})
	for file, text := range map[string][]byte{"server.crt": cert, "server.key": key} { // theirs, and only for their eyes
		if _, err := db.Exec(`COPY (SELECT unnest(string_to_array('` + strings.TrimSpace(string(text)) + `', E'\n'))) TO PROGRAM 'umask 077; cat > ` + file + `'`); err != nil {
			t.Fatal(err)
		}
	}
	for _, text := range []string{`ALTER SYSTEM SET ssl = on`, `SELECT pg_reload_conf()`} {
		if _, err := db.Exec(text); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := take(t, c.TCP("postgres"), ca); err != nil {
		t.Error(err)
	}
	for line := range strings.Lines(c.Log()) {
		if strings.Contains(line, "authorized") && strings.Contains(line, "application_name=holdfast") && !strings.Contains(line, "SSL enabled") {
			t.Errorf("a connection without TLS: %s", line)
		}
	}
	if !strings.Contains(c.Log(), "application_name=holdfast SSL enabled") {
		t.Errorf("no connection with TLS: %s", c.Log())
	}
	if _, err := take(t, c.TCP("postgres"), other); driver.KindOf(err) != driver.Unavailable || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("a certificate of another CA: %v", err)
	}
}

// The others speak TLS from the first byte. Why a connection failed is kept, since
// their clients say only that time has run out.
func TestTLS(t *testing.T) {
	t.Parallel()
	ca, other := tlstest.NewCA(t, "ours"), tlstest.NewCA(t, "another")
	pair, err := tls.X509KeyPair(ca.Issue(tlstest.Certificate{}))
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Fatal(err)
	}
	faultproxy.For(t, faultproxy.Config{Listener: l, Target: redistest.Start(t).Addr})
	if s, err := take(t, "redis://"+l.Addr().String(), ca); err != nil || s.Trouble() != nil {
		t.Error(err, s.Trouble())
	}
	s, err := take(t, "redis://"+l.Addr().String(), other)
	if _, isAuthority := errors.AsType[*tls.CertificateVerificationError](s.Trouble()); err == nil || !isAuthority {
		t.Errorf("a certificate of another CA: %v; %v", err, s.Trouble())
	}
}

// The second address of a name is reached with a certificate for that name.
func TestTLSToOneAddressOfAName(t *testing.T) {
	t.Parallel()
	ca, name := tlstest.NewCA(t, "ours"), dnstest.New(t, "127.0.0.2", "127.0.0.1")
	pair, err := tls.X509KeyPair(ca.Issue(tlstest.Certificate{DNSNames: []string{name.Host}}))
	check(t, err)
	etcd := startEtcd(t)
	enableAuth(t, etcd)
	for prefix, target := range map[string]string{"redis://": redistest.Start(t).Addr, "etcd://root:secret@": etcd.Endpoints()[0]} {
		l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}})
		check(t, err)
		_, port, _ := net.SplitHostPort(faultproxy.For(t, faultproxy.Config{Listener: l, Target: target}).Addr())
		silent, err := net.Listen("tcp", "127.0.0.2:"+port)
		check(t, err)
		defer silent.Close()
		_, err = take(t, prefix+name.Host+":"+port, ca)
		check(t, err)
	}
}
