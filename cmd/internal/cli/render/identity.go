package render

import (
	"fmt"
	"io"
	"slices"

	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
)

// IdentityColumn is the title of the column that [Table] may omit.
const IdentityColumn = "IDENTITY"

// Table is [output.Table], without the identity column if that is empty, as it is in a
// cluster without an access policy.
func Table(w io.Writer, header []string, rows [][]string) error {
	if i := slices.Index(header, IdentityColumn); i >= 0 && DropEmptyColumn(rows, i) {
		header = slices.Delete(slices.Clone(header), i, i+1)
	}
	return output.Table(w, header, rows)
}

// DropEmptyColumn removes a column if all its cells are empty, and reports whether it did.
func DropEmptyColumn(rows [][]string, column int) bool {
	if slices.ContainsFunc(rows, func(row []string) bool { return row[column] != "" }) {
		return false
	}
	for i := range rows {
		rows[i] = slices.Delete(rows[i], column, column+1)
	}
	return true
}

// HolderName describes a holder in a sentence.
func HolderName(h cluster.Holder) string {
	return withIdentity(output.HolderName(h.Label, h.Host, h.SessionID), h.Identity)
}

// WaiterName describes a waiter in a sentence.
func WaiterName(w cluster.Waiter) string {
	return withIdentity(output.HolderName(w.Label, w.Host, w.SessionID), w.Identity)
}

// SessionName describes a session's client in a sentence.
func SessionName(s *cluster.Session) string {
	return withIdentity(output.HolderName(s.Label, s.Host, s.ID), s.Identity)
}

func withIdentity(client, identity string) string {
	if identity == "" {
		return client
	}
	return client + " as " + output.Printable(identity)
}

// LeaseID formats the ID of an etcd lease as etcdctl does, or returns "" for 0.
func LeaseID(id int64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", id)
}
