//go:build integration

package systems

import (
	"strings"
	"testing"
)

func TestEtcdStatus(t *testing.T) {
	const metrics = `# TYPE etcd_server_has_leader gauge
etcd_server_has_leader 1
etcd_server_is_leader 0
etcd_server_proposals_applied_total 1.234567e+06
etcd_server_proposals_pending 0
`
	if st, err := etcdStatus(strings.NewReader(metrics)); err != nil || st.Role != "follower" || !st.Ready || st.AppliedIndex != 1234567 {
		t.Errorf("got %+v, %v", st, err)
	}
	if _, err := etcdStatus(strings.NewReader("etcd_server_is_leader 1\n")); err == nil {
		t.Error("two are missing, and no error")
	}
}
