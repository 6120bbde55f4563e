package gateopen

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
)

// Flags are the flags by which a command finds one gate.
type Flags struct {
	kind   string
	Config Config
	Slots  int
}

// AddFlags adds the flags that select a gate to cmd.
func AddFlags(cmd *cobra.Command) *Flags {
	o := &Flags{Slots: 1}
	f := cmd.Flags()
	f.Var(flags.Choice(&o.kind, kindNames()...), "kind", "type of the guarded resource (required)")
	for _, flag := range []string{pathFlag, DSNFlag, endpointFlag} {
		if usage := gateWants(flag); usage != "" {
			f.String(flag, "", usage)
		}
	}
	f.StringVar(&o.Config.Lock, "lock", "", "`NAME` of the lock whose tokens the gate accepts (required)")
	f.StringVar(&o.Config.schema, "schema", "", "PostgreSQL: the schema with the gate's tables (default: the one that has the gate, or holdfast)")
	f.Var(flags.Int(&o.Slots, 1, MaxSlots), "slots", "number of permits of the lock")
	o.Config.hasTrustFlag = true
	flags.AddBool(f, &o.Config.TrustLocks, "trust-locks", "file: assume that flock is reliable on this file system; NFS is unsupported")
	return o
}

// gateWants is the usage of one of the flags that say where a gate is; "" if no
// kind has it.
func gateWants(flag string) string {
	var wants []string
	for _, k := range kinds {
		if k.flag == flag {
			wants = append(wants, k.name+": "+k.want)
		}
	}
	if flag == endpointFlag {
		wants = append(wants, "http: the gate's URL, to arm it")
	}
	slices.Sort(wants)
	usage := strings.Join(wants, "; ")
	if flag == DSNFlag {
		usage += " (default $" + flags.EnvName(flag) + ")"
	}
	return usage
}

// Open checks the flags and opens the gate.
func (o *Flags) Open(cmd *cobra.Command) (Gate, func(), error) {
	if o.kind == "" {
		return nil, nil, exit.Usagef("--kind is missing: want one of %s", strings.Join(kindNames(), ", "))
	}
	k, err := kindOf(o.kind)
	if err != nil {
		return nil, nil, err
	}
	if k.name == "http" && isURL(cmd.Flag(endpointFlag).Value.String()) {
		k.flag = endpointFlag
	}
	for _, flag := range []string{pathFlag, DSNFlag, endpointFlag} {
		if flag != k.flag && cmd.Flags().Changed(flag) {
			return nil, nil, exit.Usagef("--%s does not apply to --kind %s, which takes --%s: %s", flag, k.name, k.flag, k.want)
		}
	}
	if err := flags.CheckLockName(o.Config.Lock); err != nil {
		return nil, nil, fmt.Errorf("--lock: %w", err)
	}
	o.Config.Place, o.Config.Slots = cmd.Flag(k.flag).Value.String(), uint32(o.Slots)
	if k.flag == DSNFlag {
		o.Config.Place = flags.ValueOrEnv(cmd, DSNFlag)
	}
	if err := checkHeaderUse(cmd, k.name == "http" && isURL(o.Config.Place)); err != nil {
		return nil, nil, err
	}
	o.Config.headers = headersOf(cmd)
	return k.openAt(cmd.Context(), o.Config)
}

// Label names the opened gate in messages and audit records.
func (o *Flags) Label() string {
	k, _ := kindOf(o.kind) // checked when the gate was opened
	return k.label(o.Config.Place)
}
