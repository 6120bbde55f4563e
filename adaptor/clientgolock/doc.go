// Package clientgolock runs k8s.io/client-go/tools/leaderelection on the Holdfast
// service, without a Kubernetes API server. Use a [Lock] as
// LeaderElectionConfig.Lock, or as LeaderElectionResourceLockInterface in
// controller-runtime's manager.Options. It requires engine/cluster, the only engine
// with compare-and-set values.
//
// The election keeps client-go's limits. A candidate takes over when, by its own
// clock, the leader's record has not changed for LeaseDuration, so a paused leader
// can briefly overlap its successor. LeaderTransitions is not a fencing token: it
// resets with the record and does not change when a leader succeeds itself. With
// ReleaseOnCancel, a partitioned leader stops up to two seconds after RenewDeadline,
// so LeaseDuration must exceed RenewDeadline by more than that.
//
// If two leaders could corrupt data, have the leader also acquire the lock of the
// same name and pass its token to a gate:
//
//	OnStartedLeading: func(ctx context.Context) {
//		defer stop() // cancels the election's context
//		err := client.Locker().Run(ctx, "controller", work, holdfast.Arm(gate), holdfast.Candidate())
//		…
//	}
//
// The next leader's work then starts only after the previous leader's work has ended
// or lost its lease. Programs that do not need client-go should use package elect,
// which combines both steps.
package clientgolock
