package pgruns

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/base/arming/storeerr"
	"holdfast/internal/base/pki"
	"holdfast/internal/testkit/testutil"
)

func TestSharedTableOfErrors(t *testing.T) {
	var table struct {
		Cases []struct {
			At, Cause, SQLState, Message, Verdict string
			Constraint, Advice                    string
			Differs                               map[string]struct{ Verdict string }
		}
	}
	data := testutil.Must(os.ReadFile("../../../clients/conformance/testdata/postgresql-errors.json"))(t)
	testutil.Check(t, json.Unmarshal(data, &table))
	if len(table.Cases) == 0 {
		t.Fatal("the table has no cases")
	}
	for _, c := range table.Cases {
		var err error = &pgconn.PgError{
			Severity: "FATAL", Code: c.SQLState, Message: c.Message, ConstraintName: c.Constraint,
		}
		if c.At == "connect" {
			err = connectionError(t, c.Cause)
		} else if c.SQLState == "" {
			err = io.ErrUnexpectedEOF
		}
		err = fmt.Errorf("wrapped: %w", err)
		got := "permanent"
		switch {
		case IsDenied(err):
			got = "denied"
		case IsTemporary(err):
			got = "temporary"
		}
		want := cmp.Or(c.Differs["go"].Verdict, c.Verdict)
		// The engine acts on these two by their codes. Its callers see these kinds.
		want = cmp.Or(map[string]string{"missing": "denied", "read-only": "temporary"}[want], want)
		// A gate's login is judged without the driver's types. The gate reports its timeouts itself.
		if (c.At == "login" || c.At == "connect" && c.Cause != "timeout") && storeerr.IsOutage(err) != (want == "temporary") {
			t.Errorf("%s: a gate misjudges %v, which is %s", c.At, err, want)
		}
		if got != want {
			t.Errorf("%s: %v is %s, want %s", c.At, err, got, want)
		}
		if advice := SetupAdvice(err, "holdfast", ""); c.Advice != "" && (advice == "") != (c.Advice == "own") {
			t.Errorf("%v has the advice %q, want %s", err, advice, c.Advice)
		}
	}
}

// With sslmode=prefer, the refusal of TLS is part of the error of any later failure.
func TestOptionalTLSIsNoMistake(t *testing.T) {
	if err := connectTo(t, "sslmode=prefer", answerTLSRequest("N")); !IsTemporary(err) {
		t.Errorf("%v is not temporary", err)
	}
}

// connectionError returns the driver's error for a cause of the table.
func connectionError(t *testing.T, cause string) error {
	switch cause {
	case "refused":
		return &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	case "no-socket":
		return &net.OpError{Op: "dial", Err: syscall.ENOENT}
	case "unknown-host":
		return &net.DNSError{Name: "db", IsNotFound: true}
	case "timeout":
		return context.DeadlineExceeded
	case "no-password": // pgx sends an empty one
		return &pgconn.PgError{Code: "28P01"}
	case "closed":
		return connectTo(t, "sslmode=disable", func(net.Conn) {})
	case "closed-in-tls":
		return connectTo(t, "sslmode=require", answerTLSRequest("S"))
	case "no-tls":
		return connectTo(t, "sslmode=require", answerTLSRequest("N"))
	case "untrusted-certificate":
		return certificateError(t, "db", false)
	case "wrong-certificate-name":
		return certificateError(t, "other", true)
	}
	t.Fatalf("unknown cause %q", cause)
	return nil
}

func answerTLSRequest(answer string) func(net.Conn) {
	return func(conn net.Conn) {
		_, _ = io.ReadFull(conn, make([]byte, 8))
		_, _ = io.WriteString(conn, answer)
	}
}

func certificateError(t *testing.T, name string, trusted bool) error {
	ca := testutil.Must(pki.NewCA("test"))(t)
	leaf := testutil.Must(ca.Issue(x509.Certificate{DNSNames: []string{name}, NotAfter: ca.Cert.NotAfter}))(t)
	pair := testutil.Must(tls.X509KeyPair(leaf.CertPEM, leaf.KeyPEM))(t)
	if !trusted {
		ca = testutil.Must(pki.NewCA("other"))(t)
	}
	roots := filepath.Join(t.TempDir(), "ca.pem")
	testutil.Check(t, os.WriteFile(roots, ca.CertPEM, 0o600))
	return connectTo(t, "sslmode=verify-full sslrootcert="+roots, func(conn net.Conn) {
		answerTLSRequest("S")(conn)
		_ = tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{pair}}).Handshake()
	})
}

// connectTo returns the error of a login at a server that closes each connection after serve.
func connectTo(t *testing.T, settings string, serve func(net.Conn)) error {
	listener := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer listener.Close()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serve(conn)
			conn.Close()
		}
	}()
	config := testutil.Must(pgconn.ParseConfig(fmt.Sprintf("host=db port=%d user=app %s", listener.Addr().(*net.TCPAddr).Port, settings)))(t)
	config.LookupFunc = func(context.Context, string) ([]string, error) { return []string{"127.0.0.1"}, nil }
	_, err := pgconn.ConnectConfig(t.Context(), config)
	if err == nil {
		t.Fatal("the login succeeded")
	}
	return err
}
