package clustercmd

import (
	"testing"
	"time"

	"holdfast/engine/cluster"
)

func TestMergedCertificatePrefersAnOpenConnection(t *testing.T) {
	idle := cluster.ClientCertificate{Identity: "app", Issuer: "ca", Host: "idle", ValidFor: time.Hour}
	for later, want := range map[time.Duration]string{-time.Hour: "open", 59 * time.Second: "open", time.Minute: "idle"} {
		open := cluster.ClientCertificate{Identity: "app", Issuer: "ca", Host: "open", ValidFor: time.Hour + later, Connected: true}
		others := []cluster.ClientCertificate{{Identity: "job", Issuer: "ca"}, {Identity: "job", Issuer: "next"}}
		if got := firstToExpire(append(others, open, idle)); len(got) != 3 || got[0].Host != want {
			t.Errorf("with an open one that expires %v later: %+v", later, got)
		}
	}
}
