package pgaddr

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/base/input"
)

// SQLSTATE codes.
const (
	invalidLogin      = "28000" // an unknown role, or one that pg_hba.conf does not admit
	invalidPassword   = "28P01"
	protocolViolation = "08P01" // PgBouncer's code for all its errors
)

// ExplainLogin puts [LoginAdvice] before an error that has any, and returns another as it is.
func ExplainLogin(address string, err error) error {
	if advice := LoginAdvice(address, err); advice != "" {
		return fmt.Errorf("%s: %w", advice, err)
	}
	return err
}

// LoginAdvice says what the server cannot know about a login that it has refused, or returns "".
func LoginAdvice(address string, err error) string {
	login, isLogin := errors.AsType[*pgconn.ConnectError](err)
	refusal, isRefusal := errors.AsType[*pgconn.PgError](err)
	if !isLogin || !isRefusal {
		return ""
	}
	isPasswordWrong := refusesPassword(refusal)
	if !isPasswordWrong && refusal.Code != invalidLogin {
		return ""
	}
	a, _ := Parse(address) // it has been used for a login
	var advice []string
	if a.Settings["user"] == "" && os.Getenv("PGUSER") == "" && !a.usesService() {
		advice = append(advice, fmt.Sprintf("the address has no user, so the system user %q was tried; "+
			"add user=NAME to its parameters, or set PGUSER and PGPASSWORD", login.Config.User))
	}
	switch password := login.Config.Password; {
	case isPasswordWrong && password == "":
		// The driver then sends an empty one, so the server reports a wrong password.
		advice = append(advice, a.noPassword())
	case isPasswordWrong && password == os.Getenv("PGPASSWORD") && input.IsQuoted(password):
		advice = append(advice, "the quotes in PGPASSWORD, which 'docker --env-file' keeps, were sent as part of it")
	}
	return strings.Join(advice, "; ")
}

func refusesPassword(refusal *pgconn.PgError) bool {
	if refusal.Code == protocolViolation {
		return strings.Contains(refusal.Message, "authentication failed") || strings.Contains(refusal.Message, "empty password")
	}
	return refusal.Code == invalidPassword
}

func (a *Address) usesService() bool {
	return cmp.Or(a.Settings["service"], os.Getenv("PGSERVICE")) != ""
}

// noPassword says where the driver has looked for the password of an address.
func (a *Address) noPassword() string {
	places := "the address, PGPASSWORD"
	if a.usesService() {
		places += ", the service file"
	}
	file := cmp.Or(a.Settings["passfile"], os.Getenv("PGPASSFILE"), defaultPasswordFile())
	if strings.Contains(file, "=") {
		file = "that is named" // an empty or unterminated passfile takes in the next parameter, which may be the password
	}
	return fmt.Sprintf("no password was found in %s or the password file %s", places, file)
}

func defaultPasswordFile() string {
	if runtime.GOOS == "windows" {
		return filepath.Join(os.Getenv("APPDATA"), "postgresql", "pgpass.conf")
	}
	home, _ := os.UserHomeDir() // without one, the driver reads no file
	return filepath.Join(cmp.Or(home, "~"), ".pgpass")
}
