package pgruns

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/base/lazyregexp"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/driver"
)

const protocolViolation = "08P01"

var refusedLogin = lazyregexp.New(`(role|database) ".*" (does not exist|is not permitted to log in)|permission denied for database|no pg_hba.conf entry`)

// InClass reports whether err has an SQLSTATE of one of the classes.
func InClass(err error, classes ...string) bool {
	code := pgsetup.SQLState(err)
	return len(code) == 5 && slices.Contains(classes, code[:2])
}

// IsDenied reports whether the server refuses the login, the database or the access.
func IsDenied(err error) bool {
	if pgsetup.SQLState(err) == protocolViolation { // PgBouncer's code for its own errors, and for the server's refusals
		return containsAny(err.Error(), "authentication failed", "no such database", "no such user") || refusedLogin().MatchString(serverMessage(err))
	}
	return InClass(err, "28", "3D", "3F", "42")
}

// IsTemporary reports whether a later attempt may succeed, as after a restart or a failover.
// The cases are in clients/conformance/testdata/postgresql-errors.json.
func IsTemporary(err error) bool {
	return IsUnavailable(err) && !isWrongSetting(err)
}

// IsUnavailable is like [IsTemporary], for a client whose settings have worked before. A wrong
// certificate may then be one host's, or be replaced soon.
func IsUnavailable(err error) bool {
	return !IsDenied(err) && (pgsetup.SQLState(err) == "" || InClass(err, "08", "25", "40", "53", "55", "57", "58", "XX"))
}

// isWrongSetting reports whether the address and the server disagree about how to connect.
func isWrongSetting(err error) bool {
	if code := pgsetup.SQLState(err); code != "" {
		return code == protocolViolation && containsAny(serverMessage(err), "unsupported startup parameter", "SSL required")
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, unknownAuthority := errors.AsType[x509.UnknownAuthorityError](err)
	_, wrongName := errors.AsType[x509.HostnameError](err)
	return untrusted || unknownAuthority || wrongName || lacksRequiredTLS(err)
}

// lacksRequiredTLS reports whether a server has declined TLS, and the address allows nothing else.
func lacksRequiredTLS(err error) bool {
	failed, ok := errors.AsType[*pgconn.ConnectError](err)
	if !ok || !strings.Contains(failed.Error(), "server refused TLS connection") {
		return false
	}
	triesPlain := slices.ContainsFunc(failed.Config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.TLSConfig == nil })
	return failed.Config.TLSConfig != nil && !triesPlain
}

func containsAny(text string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// IsRefusal reports whether [Store.Install] has failed for a reason that only an administrator can
// remove, other than a missing right. The installer itself and event triggers raise class P0.
func IsRefusal(err error) bool {
	return errors.Is(err, pgsetup.ErrPublished) || InClass(err, "P0")
}

// classify gives the error of a call without a session its kind, unless it has one.
func classify(err error) error {
	if _, done := errors.AsType[*driver.Error](err); done || err == nil {
		return err
	}
	e := &driver.Error{Kind: driver.Internal, Err: err, Msg: serverMessage(err)}
	const readOnlyTransaction = "25006"
	if IsDenied(err) || pgsetup.SQLState(err) == readOnlyTransaction {
		e.Kind = driver.Denied
	} else if IsUnavailable(err) {
		e.Kind = driver.Unavailable
	} else if pgsetup.IsUntranslatable(err) {
		e.Kind = driver.Invalid
	}
	return e
}

// serverMessage returns what the server has said, or "" if err is not its error.
func serverMessage(err error) string {
	if said, ok := errors.AsType[*pgconn.PgError](err); ok {
		return fmt.Sprintf("%s (SQLSTATE %s)", said.Message, said.Code)
	}
	return ""
}
