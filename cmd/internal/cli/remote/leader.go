package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/engine/cluster"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
)

// ExplainRedirect adds the cause to an operator's call that a follower sent to the leader in
// vain. The client library reports only the follower's answer, so this asks the leader again.
func ExplainRedirect(cmd *cobra.Command, err error) error {
	answer := wire.RemoteOf(err)
	if answer == nil || flags.Lookup(cmd, TokenFileFlag) == nil {
		return err
	}
	leader, _ := answer.Leader()
	if leader == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), searchTimeout)
	defer cancel()
	const advice = "this command must reach the leader itself: make that address work from here, or give --server one that leads to it"
	switch st, failure := ServerStatus(cmd, ctx, leader, cluster.ClusterStatusOptions{}); {
	case failure != nil:
		return fmt.Errorf("%w; the leader at %s cannot be reached: %s\n%s", err, leader, Cause(leader, failure), advice)
	case st.NodeID != st.LeaderID:
		return fmt.Errorf("%w; but the server at %s is not the leader either; check the leader's --advertise\n%s", err, leader, advice)
	}
	return err
}

// Cause says in one line why [ServerStatus] failed for an address.
func Cause(address string, err error) string {
	if causes := tlsCauses(err); len(causes) > 0 {
		return strings.Join(causes, "; ")
	}
	text := strings.TrimPrefix(joinLines(exit.Message(err)), address+": ")
	if errors.Is(err, context.DeadlineExceeded) || strings.HasSuffix(text, "i/o timeout") {
		return "timed out; its host may be down or frozen, or a firewall may block the port"
	}
	return text
}

// IsTLSFailure reports whether a server answered, but did not agree with this client on TLS.
func IsTLSFailure(err error) bool { return errors.Is(err, driver.TLSMismatch) }
