package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/driver"
)

func clusterStatusCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the leader, and each member's reachability and progress",
		Long: `Lists the members, with their replication progress as seen by the leader and the
status that each reports itself. --hash also checks that all members have the
same state at the same log entry. It warns of certificates that expire soon, and
of addresses in --server that are silent or belong to another service. For each
member that it cannot reach, it prints the cause.

--clients lists the certificates that clients have used within the last day, by
identity and issuer. That needs the right to read every lock.

` + checkHelp + exit.HelpFor(""),
		Args: flags.ExactArgs(),
	}
	var hash, check, clients bool
	flags.AddBool(cmd.Flags(), &clients, "clients", "also list the clients' certificates")
	flags.AddBool(cmd.Flags(), &check, "check", "fail unless the cluster has a leader and all members are ready")
	flags.AddBool(cmd.Flags(), &hash, "hash", "compare hashes of the members' states; each member must read its whole state")
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := surveyCluster(cmd, hash)
		if err != nil {
			return err
		}
		if *format == flags.FormatJSON {
			err = output.JSON(cmd.OutOrStdout(), s.json())
		} else {
			if err = s.print(cmd); err == nil && clients {
				err = s.printClients(cmd.OutOrStdout())
			}
			s.warnOfExpiry(cmd.ErrOrStderr())
		}
		s.warnOfFailures(diag.Printer(cmd))
		if split := s.checkOneService(); split != nil && (check || hash) {
			return split
		} else if split != nil {
			diag.Printer(cmd)("warning: %v", split)
		}
		if err == nil {
			err = s.differ
		}
		if err == nil && check {
			err = s.check()
		}
		return err
	}
	return cmd
}

// A survey holds the status that each member reports.
type survey struct {
	seen    *cluster.ClusterStatus // by the leader, if it was reached
	members []memberStatus
	hashAt  uint64   // the entry whose states were compared; 0: none
	differ  error    // the states are not equal
	foreign []string // configured addresses of other services
	listed  []listedServer
}

type memberStatus struct {
	cluster.Member
	own  *cluster.ClusterStatus // nil if it did not answer
	err  error                  // why it did not
	hash string
}

func surveyCluster(cmd *cobra.Command, hash bool) (*survey, error) {
	client, err := remote.Dial(cmd)
	if err != nil {
		return nil, err
	}
	defer remote.Close(client)
	ctx, cancel := context.WithTimeout(cmd.Context(), remote.CallTimeout)
	defer cancel()
	s, configured := &survey{}, askConfigured(ctx, cmd)
	if s.seen, err = client.ClusterStatus(ctx, cluster.ClusterStatusOptions{}); err != nil {
		return nil, err
	}
	first := s.seen
	if leader, ok := render.FindMember(first, first.LeaderID); ok && first.LeaderID != first.NodeID {
		if st, err := remote.MemberStatus(cmd, ctx, leader, cluster.ClusterStatusOptions{}); err == nil {
			s.seen = st
		}
	}
	s.members = make([]memberStatus, len(s.seen.Members))
	var asked sync.WaitGroup
	for i, m := range s.seen.Members {
		row := &s.members[i]
		row.Member = m
		switch m.ID {
		case s.seen.NodeID:
			row.own = s.seen
		case first.NodeID:
			row.own = first
		default:
			asked.Go(func() { row.own, row.err = remote.MemberStatus(cmd, ctx, m, cluster.ClusterStatusOptions{}) })
		}
	}
	asked.Wait()
	s.listed = configured()
	s.findForeign()
	if hash {
		if err := s.compare(cmd); err != nil {
			s.differ = exit.WithCode(exit.Failure, fmt.Errorf("the states could not be compared: %w", err))
		}
	}
	return s, nil
}

// followed reports whether a ready member names m as its leader.
func (s *survey) followed(m memberStatus) bool {
	return slices.ContainsFunc(s.members, func(other memberStatus) bool {
		return other.own != nil && other.own.Ready && other.own.LeaderID == m.ID
	})
}

func (s *survey) state(m memberStatus) string {
	switch {
	case m.own == nil && (m.Known && m.Reached || s.followed(m)):
		return "reachable by peers only"
	case remote.IsTLSFailure(m.err):
		return "TLS fails"
	case errors.Is(m.err, driver.Starting):
		return "starting"
	case m.own == nil:
		return "does not answer"
	case m.ReceivesSnapshot:
		return "receiving a snapshot"
	case !m.own.Ready:
		return m.own.NotReady
	}
	return "ready"
}

func (s *survey) print(cmd *cobra.Command) error {
	out := cmd.OutOrStdout()
	leader := "no leader is known"
	if m, ok := render.FindMember(s.seen, s.seen.LeaderID); ok {
		leader = render.MemberName(m) + " leads in term " + output.Number(s.seen.Term)
	}
	if _, err := fmt.Fprintf(out, "%s; cluster version %d; domain %s\n", leader, s.seen.ClusterVersion, output.Printable(s.seen.Domain)); err != nil {
		return err
	}
	head := []string{"NAME", "ID", "ROLE", "STATE", "LOG", "BEHIND", "RELEASE", "CLIENTS", "PEERS"}
	if s.hashAt != 0 {
		head = append(head, "HASH AT "+output.Number(s.hashAt))
	}
	var rows [][]string
	for _, m := range slices.SortedFunc(slices.Values(s.members), func(a, b memberStatus) int { return render.CompareMembers(a.Member, b.Member) }) {
		log, behind, release := "", "", ""
		if m.own != nil {
			log, release = output.Number(m.own.Applied), m.own.Version
		}
		if m.Known {
			behind = output.Number(render.LogEnd(s.seen) - m.Match)
		}
		row := []string{m.Name, output.MemberID(m.ID), render.MemberRole(m.Member, s.seen.LeaderID), s.state(m), log, behind, release, m.ClientAddr, m.PeerAddr}
		if s.hashAt != 0 {
			row = append(row, m.hash[:min(16, len(m.hash))])
		}
		rows = append(rows, row)
	}
	return output.Table(out, head, rows)
}

// A ClusterJSON is what cluster status -o json prints.
type ClusterJSON struct {
	LeaderID       string                  `json:"leader_id,omitempty"`
	Term           string                  `json:"term"`
	CommitIndex    string                  `json:"commit_index"`
	ClusterVersion uint32                  `json:"cluster_version"`
	Domain         string                  `json:"domain"`
	Members        []render.MemberJSON     `json:"members"`
	RemovedIDs     []string                `json:"removed_ids"`
	HashIndex      string                  `json:"hash_index,omitempty"`
	HashesEqual    *bool                   `json:"hashes_equal,omitempty"`
	Certificates   []CertificateJSON       `json:"certificates,omitempty"`
	Clients        []ClientCertificateJSON `json:"client_certificates,omitempty"`
	OtherServices  []string                `json:"other_services,omitempty"`
}

func (s *survey) json() ClusterJSON {
	out := ClusterJSON{
		Term: output.Number(s.seen.Term), CommitIndex: output.Number(s.seen.Commit), ClusterVersion: s.seen.ClusterVersion, Domain: s.seen.Domain,
		Members: []render.MemberJSON{}, RemovedIDs: []string{}, HashIndex: output.OptionalNumber(s.hashAt), Certificates: s.certificates(),
		OtherServices: s.foreign,
	}
	for _, c := range s.clientCertificates() {
		out.Clients = append(out.Clients, ClientCertificateJSON{c.Identity, c.Issuer, c.Host, output.Millis(c.ValidFor), c.Connected})
	}
	if s.seen.LeaderID != 0 {
		out.LeaderID = output.MemberID(s.seen.LeaderID)
	}
	for _, id := range s.seen.Removed {
		out.RemovedIDs = append(out.RemovedIDs, output.MemberID(id))
	}
	if s.hashAt != 0 {
		out.HashesEqual = new(s.differ == nil)
	}
	for i := range s.members {
		m := &s.members[i]
		j := render.ToMemberJSON(m.Member, s.seen.LeaderID)
		j.Answers, j.StateHash = new(m.own != nil), m.hash
		if m.own != nil {
			j.Ready, j.Why, j.AppliedIndex, j.Release = new(m.own.Ready), m.own.NotReady, output.Number(m.own.Applied), m.own.Version
			j.Supports = m.own.Supports
		} else if m.err != nil {
			j.Why = m.err.Error()
		}
		out.Members = append(out.Members, j)
	}
	return out
}
