package holder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/mysqlfence"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/pgfence"
	"holdfast/cmd/internal/cli/pgrelay"
	"holdfast/cmd/internal/cli/relay"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/fence"
	"holdfast/internal/base/input"
	"holdfast/internal/base/input/pgaddr"
	"holdfast/internal/base/lazyregexp"
)

var variableName = lazyregexp.New(`^[A-Za-z_][\w.-]*$`)

const unusedFenceFlag = "allow-unused-fence"

// A database is what --fence protects. Call Open, then Arm and Serve for each grant, and Close.
type database interface {
	holdfast.Gate
	Open(context.Context) error
	Serve(c *supervise.Command, token fence.Token, secret string) (finish func(*supervise.Result), err error)
	// NewerToken returns the number of a token that has superseded the given one within the last
	// period, or 0 if the gate has no proof of that. Call it after the command has ended.
	NewerToken(token fence.Token, period time.Duration) uint64
	// WasUsed reports whether the last command has connected through the relay.
	WasUsed() bool
	Close()
}

// ErrSuperseded is the loss of a lock that a database of --fence has revealed.
var ErrSuperseded = errors.New("a newer token has ended its database sessions")

type fencedDatabase struct {
	variable string
	database
}

// hasReplacedGrant reports whether the command has replaced the tables that recorded its grant.
func (d fencedDatabase) hasReplacedGrant() bool {
	postgres, ok := d.database.(*pgfence.Database)
	return ok && postgres.GrantGone
}

// openFenced opens the gates of --fence. The caller calls closeFenced, also after an error, and
// may then try again.
func (j *Job) openFenced(ctx context.Context, f *Flags, c gateopen.Config) error {
	if j.fenced == nil {
		if err := j.lookupFenced(f, c); err != nil {
			return err
		}
	}
	for _, d := range j.fenced {
		if err := d.Open(ctx); err != nil {
			return fmt.Errorf("--fence %s: %w", d.variable, gateopen.MarkOutage(err))
		}
	}
	return nil
}

// lookupFenced reads the variables of --fence.
func (j *Job) lookupFenced(f *Flags, c gateopen.Config) error {
	switch {
	case f.trustProxy && len(f.Fence) == 0:
		return exit.Usagef("--trust-proxy needs --fence")
	case len(f.Fence) > 0 && !j.Service.Traits().Fenced:
		return exit.Usagef("--fence: %s has no fencing tokens; use etcd, ZooKeeper, PostgreSQL or 'holdfast serve'", j.Service.Traits().Name)
	}
	for _, variable := range slices.Compact(slices.Sorted(slices.Values(f.Fence))) {
		if !variableName().MatchString(variable) {
			// The argument is probably the URL itself, with its password.
			return exit.Usagef("--fence takes the name of an environment variable, not its value: write --fence DATABASE_URL, without $")
		}
		d, err := j.lookupDatabase(variable, f, c)
		if err != nil {
			return exit.Usagef("--fence %s: %w", variable, err)
		}
		if isExpanded(os.Getenv(variable), j.Argv) {
			return exit.Usagef(`--fence %s: an argument has the database's direct address, which is not fenced; let the command expand it: sh -c 'PROGRAM "$%[1]s"'`, variable)
		}
		j.fenced = append(j.fenced, fencedDatabase{variable, d})
	}
	return nil
}

func (j *Job) lookupDatabase(variable string, f *Flags, c gateopen.Config) (database, error) {
	report := func(text string) { j.Stderr.Printf("--fence %s: %s", variable, output.Printable(text)) }
	if mysqlfence.Address(variable) == "" {
		target, err := pgrelay.Lookup(variable)
		if errors.Is(err, pgaddr.ErrMySQL) {
			err = errors.New("this form of a MySQL address is not supported: want mysql://user@host/database")
		} else if errors.Is(err, pgaddr.ErrNotPostgres) {
			err = errors.New("the value is not a PostgreSQL or MySQL address: want postgres://user@host/database or mysql://user@host/database")
		}
		return &pgfence.Database{
			Variable: variable, Target: target, TrustProxy: f.trustProxy, Gate: c, Timing: j.Options,
			MayKeepLock: j.Service.Traits().InDatabase, Report: report,
		}, err
	}
	if c.Slots > 1 {
		return nil, fmt.Errorf("the MySQL gate supports one exclusive holder, and the lock has %d permits", c.Slots)
	}
	d := &mysqlfence.Database{Variable: variable, Report: report}
	return d, d.Lookup()
}

// isExpanded reports whether the caller's shell has put an address into the command line. A bare
// host name may have other uses, and a longer address is that of another database.
func isExpanded(address string, argv []string) bool {
	address = input.Clean(address)
	if !strings.ContainsAny(address, "/@=") || strings.HasPrefix(address, "/") {
		return false
	}
	for _, arg := range argv {
		for _, rest := range strings.Split(arg, address)[1:] {
			if rest == "" || strings.ContainsAny(rest[:1], " \t\r\n\"'`\\?&;,|<>)") {
				return true
			}
		}
	}
	return false
}

func (j *Job) closeFenced() {
	for _, d := range j.fenced {
		d.Close()
	}
}

// runFenced runs c behind a relay for each --fence.
func (j *Job) runFenced(lock Lock, c supervise.Command) (end supervise.Result) {
	secret := rand.Text()
	defer j.checkUsed(lock, &end)
	for _, d := range j.fenced {
		token := lock.(*holdfast.Grant).Token()
		finish, err := d.Serve(&c, token, secret)
		if err != nil {
			return supervise.Result{Err: fmt.Errorf("--fence %s: %w", d.variable, err)}
		}
		defer func() {
			finish(&end)
			j.checkSuperseded(d, token, &end)
		}()
	}
	end = j.Host.Start(c)
	j.CommandSucceeded = end.Code == 0
	return end
}

// checkUsed fails a command that has succeeded without any of its relays. The watch misses brief
// direct connections, and cannot judge those behind a port forwarder.
func (j *Job) checkUsed(lock Lock, end *supervise.Result) {
	if len(j.fenced) == 0 || j.allowsUnusedFence || slices.ContainsFunc(j.fenced, fencedDatabase.WasUsed) {
		return
	}
	if end.Code != 0 || end.Signal != 0 || end.Err != nil || end.Lost != nil || lock.Deadline() <= 0 {
		return // the command may not have got as far as its database
	}
	j.Stderr.Printf("--fence %s: nothing connected through the relay to its database, so the command was not fenced; it must read the database's address from this variable, and %s\n"+
		"if it sometimes needs no database, pass --%s or set %s=1", j.fenced[0].variable, relay.GuardAdvice, unusedFenceFlag, flags.EnvName(unusedFenceFlag))
	end.Code = exit.Failure
}

// checkSuperseded notices a loss that no renewal has reported yet. A revocation or a successor
// ends the command's sessions first, and a script may then exit with any code, including 0.
func (j *Job) checkSuperseded(d fencedDatabase, token fence.Token, end *supervise.Result) {
	// The holders of a shared lock have different tokens, and each raises the mark.
	if end.Lost != nil || end.Err != nil || token.Mode == fence.Shared {
		return
	}
	if newer := d.NewerToken(token, time.Since(j.armedAt)); newer != 0 {
		end.Lost = fmt.Errorf("%w (--fence %s, token %s)", ErrSuperseded, d.variable, output.Number(newer))
	}
}

// HasReplacedGrant reports whether the command has replaced the record of its grant in any database of --fence.
func (j *Job) HasReplacedGrant() bool {
	return slices.ContainsFunc(j.fenced, fencedDatabase.hasReplacedGrant)
}
