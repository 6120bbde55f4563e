package dial

import "slices"

// redirects notices when the address that servers give for their leader does not lead
// there, as when members advertise each other's address or that of a load balancer.
type redirects struct {
	last       string   // the address in the previous redirect, or ""
	misleading []string // since the last useful connection
	misses     int      // redirects to those addresses
}

// judge returns the leader's address if it is worth connecting to. Otherwise the client
// tries its servers in turn, because operator calls need the leader itself. Once it has
// tried them all, judge returns the address as forward: a follower must then forward.
func (r *redirects) judge(c *Conn, report Report, servers int) (follow, forward string) {
	followed := r.last == c.Addr && !report.Useful()
	if report.Useful() {
		*r = redirects{}
	}
	if r.last = report.Leader; report.Leader == "" {
		return "", ""
	}
	if (followed || report.Leader == c.Addr) && !slices.Contains(r.misleading, c.Addr) {
		r.misleading = append(r.misleading[max(len(r.misleading)-maxEndpoints, 0):], c.Addr)
	}
	if !slices.Contains(r.misleading, report.Leader) {
		return report.Leader, ""
	}
	if r.misses++; r.misses > servers {
		return "", report.Leader
	}
	return "", ""
}
