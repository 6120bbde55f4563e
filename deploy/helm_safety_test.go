//go:build integration

package deploy

import (
	"fmt"
	"testing"
)

// An application's certificate must not be valid on the peers' port.
func TestHelmPeersHaveTheirOwnAuthority(t *testing.T) {
	all := renderAll(t, chart, "--set", allFeatures)
	for use, authority := range map[string]string{"peer": "peer", "server": "client", "operator": "client", "client-billing": "client"} {
		issuer := field(all["Certificate/holdfast-"+use+"-tls"], "spec.issuerRef.name")
		got := field(all[fmt.Sprint("Issuer/", issuer)], "spec.ca.secretName")
		if want := "holdfast-" + authority + "-ca"; got != want {
			t.Errorf("the %s certificate is signed by %v, want %s", use, got, want)
		}
	}
}

func TestHelmSuspendsBackupsWhileStopped(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		all := renderAll(t, chart, "--set", fmt.Sprint("backup.enabled=true,stopped=", stopped))
		if got := field(all["CronJob/holdfast-backup"], "spec.suspend"); got != stopped {
			t.Errorf("with stopped=%v, suspend is %v", stopped, got)
		}
	}
}
