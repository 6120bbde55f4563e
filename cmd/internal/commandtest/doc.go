// Package commandtest tests "holdfast run --fence" with programs that know nothing of Holdfast.
// They log in as an ordinary role, with SCRAM and a verified certificate.
//
// make test-fence adds golang-migrate, and uses the PostgreSQL that comes first in PATH.
package commandtest
