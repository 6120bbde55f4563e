package lockcmd

import (
	"strconv"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

// Keys and values can be any bytes, so they are base64 in JSON.
type etcdLockJSON struct {
	Name     []byte        `json:"name"`
	Queue    bool          `json:"queue"`
	Keys     []etcdKeyJSON `json:"keys"`
	KeyCount int           `json:"key_count"`
}

type etcdKeyJSON struct {
	Key       []byte              `json:"key"`
	Value     []byte              `json:"value,omitempty"`
	ValueSize int                 `json:"value_size"`
	Session   *render.SessionJSON `json:"session,omitempty"`
}

func listEtcdLocks(cmd *cobra.Command, client *cluster.Client, prefix, format string) error {
	var rows [][]string
	for l, err := range client.EtcdLocks(cmd.Context(), []byte(prefix), cluster.ListOptions{PageSize: 1000}) {
		if err == nil && format == flags.FormatJSON {
			err = output.JSON(cmd.OutOrStdout(), toEtcdLockJSON(l))
		} else if err == nil {
			rows = append(rows, etcdLockRows(l)...)
		}
		if err != nil {
			return err
		}
	}
	if format == flags.FormatJSON {
		return nil
	}
	return render.Table(cmd.OutOrStdout(), []string{"NAME", "STATE", "LEASE", render.IdentityColumn, "HOST", "TTL LEFT", "VALUE"}, rows)
}

func toEtcdLockJSON(l *cluster.EtcdLock) etcdLockJSON {
	out := etcdLockJSON{Name: l.Name, Queue: l.Queue, KeyCount: l.KeyCount}
	for _, k := range l.Keys {
		key := etcdKeyJSON{Key: k.Key, Value: k.Value, ValueSize: k.ValueSize}
		if k.Session != nil {
			key.Session = new(render.ToSessionJSON(k.Session))
		}
		out.Keys = append(out.Keys, key)
	}
	return out
}

func etcdLockRows(l *cluster.EtcdLock) (rows [][]string) {
	name := output.Quote(string(l.Name))
	if !utf8.Valid(l.Name) {
		name = strconv.Quote(string(l.Name))
	}
	for place, k := range l.Keys {
		state := "held"
		if place > 0 {
			state = "waiting, place " + strconv.Itoa(place)
		}
		row := []string{name, state, "none", "", "", "", shortValue(k)}
		if s := k.Session; s != nil {
			row[2], row[3], row[4], row[5] = render.LeaseID(s.Lease), s.Identity, s.Host, output.Duration(s.TTLLeft)
		}
		rows = append(rows, row)
	}
	if more := l.KeyCount - len(l.Keys); more > 0 {
		rows = append(rows, []string{name, strconv.Itoa(more) + " more waiting", "", "", "", "", ""})
	}
	return rows
}

// shortValue returns as much of a value as fits into a table.
func shortValue(k cluster.EtcdKey) string {
	const maxBytes = 48
	if len(k.Value) <= maxBytes {
		return output.Value(k.Value)
	}
	for n := maxBytes; n > maxBytes-utf8.UTFMax; n-- {
		if utf8.Valid(k.Value[:n]) {
			return string(k.Value[:n]) + "…"
		}
	}
	return strconv.Itoa(k.ValueSize) + " bytes"
}
