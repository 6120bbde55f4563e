// Package filegate guards a file on a local disk. A write replaces the file only if
// its fencing token is the highest one with which the gate was armed.
//
//	gate, err := filegate.New(ctx, filegate.Config{Path: "/srv/shop/summary.json", Lock: "invoices"})
//	err = gate.Arm(ctx, token) // or acquire the lock with holdfast.Arm(gate)
//	err = gate.Replace(ctx, token, func(ctx context.Context, w io.Writer) error {
//		return json.NewEncoder(w).Encode(summary)
//	})
//
// Readers open the file normally and always see a complete version. To guard a
// directory, guard a manifest that lists its files, and never reuse their names.
//
// The gate stores its marks in a state directory, .NAME.holdfast, next to the file.
// It prepares new content there without a lock, then checks the token and renames
// under a flock of that directory. A holder paused during preparation blocks no one.
// A holder paused under the flock makes a newer holder's Arm fail in bounded time
// with [fence.ErrUndrained]. If a process dies, the kernel releases its flock and the
// next process removes its temporary file. Locks are never broken by age.
//
// Only writes through a gate on one Linux host are fenced. New rejects file systems
// that are not known to lock reliably. Do not delete the state directory. Restoring
// it from a backup restores older marks: arm the gate with a fresh token before
// resuming writes, and check [Gate.Show].
package filegate
