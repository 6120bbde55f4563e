package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/fence"
)

func newGateCommand() *cobra.Command {
	return group("gate", "Look at the gates of resources, and move one to another lock service",
		gateHTTPCmd(), gateMoveCmd(), gateShowCmd(), gateSQLCmd())
}

// An openGate is a gate as an operator's command needs it.
type openGate interface {
	Arm(ctx context.Context, t fence.Token) error
	Show(ctx context.Context) (fence.State, error)
	Move(ctx context.Context, m fence.Move) error
}

// A gatePlace says where a gate is, and which one it is there.
type gatePlace struct {
	at     string // what the flag of the kind says: a path, a DSN, an address
	schema string // PostgreSQL; empty: the default one
	lock   string
	slots  uint32 // of the lock; 0: as one
	trust  bool   // files: locks hold there, though the gate does not know it
	// sign gives the signed form of tokens that are sent to the gate; nil: they
	// stay plain.
	sign func(ctx context.Context, t fence.Token) (string, error)
}

// maxSlots is the most permits that a gate can be told its lock has.
const maxSlots = 1 << 20

// A gateKind is a kind of resource whose gates are opened from flags.
type gateKind struct {
	name string
	flag string // which of --path, --dsn and --endpoint says where it is
	want string // what that flag wants, for a person
	// open opens a gate that is there already, and makes none: if there is
	// none it returns an error that wraps errNoGate. Closing frees what the
	// gate uses.
	open func(ctx context.Context, p gatePlace) (g openGate, closing func(), err error)
}

var gateKinds = []gateKind{
	{name: "file", flag: pathFlag, open: openFileGate, want: "the guarded `file`"},
	{name: "http", flag: pathFlag, open: openHTTPGate, want: "the `file` that a holdfast gate http which runs has as --marks, or as --control"},
	{name: "mariadb", flag: dsnFlag, open: openMariaDBGate, want: "mysql://user:password@host:port/database"},
	{name: "postgres", flag: dsnFlag, open: openPostgresGate, want: "postgres://user@host/database, or host=… dbname=…"},
	{name: "redis", flag: dsnFlag, open: openRedisGate, want: "redis://user:password@host:6379/0, with #KEY after it if the gate has a Config.Key"},
	{name: "s3", flag: endpointFlag, open: openS3Gate, want: "https://host/bucket/key of the guarded object, or of a prefix's manifest; the credentials are those that AWS's own tools use"},
	{name: "sqlite", flag: pathFlag, open: openSQLiteGate, want: "the `file` of the database"},
}

// errNoGate: the resource was found, and is not guarded for this lock.
var errNoGate = errors.New("there is no gate")

// The flags that say where a gate is. A DSN may come from the environment: it
// may hold a password, which everybody could read in an argument.
const (
	pathFlag     = "path"
	dsnFlag      = "dsn"
	endpointFlag = "endpoint"
)

// gateFlags are the flags by which a command finds one gate.
type gateFlags struct {
	kind  string
	place gatePlace
	slots int
}

func addGateFlags(cmd *cobra.Command) *gateFlags {
	o := &gateFlags{slots: 1}
	f := cmd.Flags()
	f.Var(newChoice(&o.kind, gateKindNames()...), "kind", "what the gate guards (required)")
	for _, flag := range []string{pathFlag, dsnFlag, endpointFlag} {
		if usage := gateWants(flag); usage != "" {
			f.String(flag, "", usage)
		}
	}
	f.StringVar(&o.place.lock, "lock", "", "`NAME` of the lock whose tokens the gate accepts (required)")
	f.StringVar(&o.place.schema, "schema", "", "PostgreSQL: the schema with the gate's tables, if it is not the default one")
	f.Var(newInt(&o.slots, 1, maxSlots), "slots", "how many permits the lock has")
	boolFlag(f, &o.place.trust, "trust-locks", "file: locks hold on its file system, though the gate does not know it (Config.TrustLocks)")
	return o
}

func gateKindNames() []string {
	var names []string
	for _, k := range gateKinds {
		names = append(names, k.name)
	}
	slices.Sort(names)
	return names
}

// gateWants is the usage of one of the flags that say where a gate is; "" if no
// kind has it.
func gateWants(flag string) string {
	var wants []string
	for _, k := range gateKinds {
		if k.flag == flag {
			wants = append(wants, k.name+": "+k.want)
		}
	}
	slices.Sort(wants)
	usage := strings.Join(wants, "; ")
	if flag == dsnFlag {
		usage += " (default $" + environmentName(flag) + ")"
	}
	return usage
}

// kindOf finds a kind by its name.
func kindOf(name string) (gateKind, error) {
	i := slices.IndexFunc(gateKinds, func(k gateKind) bool { return k.name == name })
	if i < 0 {
		return gateKind{}, usagef("there is no kind of gate %q: want one of %s", name, strings.Join(gateKindNames(), ", "))
	}
	return gateKinds[i], nil
}

// open checks the flags and opens the gate.
func (o *gateFlags) open(cmd *cobra.Command) (openGate, func(), error) {
	if o.kind == "" {
		return nil, nil, usagef("--kind is missing: want one of %s", strings.Join(gateKindNames(), ", "))
	}
	k, err := kindOf(o.kind)
	if err != nil {
		return nil, nil, err
	}
	for _, flag := range []string{pathFlag, dsnFlag, endpointFlag} {
		if flag != k.flag && cmd.Flags().Changed(flag) {
			return nil, nil, usagef("--%s is not for --kind %s, which wants --%s: %s", flag, k.name, k.flag, k.want)
		}
	}
	if err := checkLockName(o.place.lock); err != nil {
		return nil, nil, fmt.Errorf("--lock: %w", err)
	}
	o.place.at, o.place.slots = cmd.Flag(k.flag).Value.String(), uint32(o.slots)
	if k.flag == dsnFlag {
		o.place.at = flagOrVariable(cmd, dsnFlag)
	}
	return k.openAt(cmd.Context(), o.place)
}

// openAt opens the gate at a place, and says what is wrong with it.
func (k gateKind) openAt(ctx context.Context, p gatePlace) (openGate, func(), error) {
	switch {
	case p.at == "":
		return nil, nil, usagef("--%s is missing: want %s", k.flag, k.want)
	case p.schema != "" && k.name != "postgres":
		return nil, nil, usagef("--schema is for --kind postgres, and the gate is one of %s", k.name)
	case p.trust && k.name != "file":
		return nil, nil, usagef("--trust-locks is for --kind file, and the gate is one of %s", k.name)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	g, closing, err := k.open(ctx, p)
	switch {
	case errors.Is(err, errNoGate) || errors.Is(err, os.ErrNotExist):
		return nil, nil, withCode(exitMissing, fmt.Errorf("no %s gate for lock %s: %w", k.name, quoted(p.lock), err))
	case errors.Is(err, fence.ErrMalformed):
		return nil, nil, withCode(exitUsage, err)
	}
	return g, closing, err
}

// quietly is the logger of a gate whose every error is printed anyway.
func quietly() *slog.Logger { return slog.New(slog.DiscardHandler) }

// label names a gate in messages. It omits a DSN, which may contain a password.
func (k gateKind) label(place string) string {
	if k.flag == dsnFlag {
		return k.name
	}
	return clean(k.name + " " + place)
}

// label names the opened gate in messages and audit records.
func (o *gateFlags) label() string {
	k, _ := kindOf(o.kind) // checked when the gate was opened
	return k.label(o.place.at)
}
