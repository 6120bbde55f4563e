//go:build integration

package gateopen

import (
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/internal/testkit/redistest"
)

// The command looked for the record with EXISTS, which the manual does not grant.
func TestDocumentedRedisRightsSuffice(t *testing.T) {
	s := redistest.Start(t)
	if _, err := s.Do(strings.Fields("ACL SETUSER app on >secret ~holdfast:gate:* +eval +evalsha +info +command +hget +hgetall +hlen +hset +del")...); err != nil {
		t.Fatal(err)
	}
	for i, create := range []bool{true, false} {
		g, closeGate, err := openRedis(t.Context(), Config{Place: "redis://app:secret@" + s.Addr, Lock: "a", Create: create})
		if err != nil {
			t.Fatal(err)
		}
		if err := g.Arm(t.Context(), fence.Token{Domain: fence.Domain{1}, Incarnation: 1, Lock: "a", Mode: fence.Exclusive, Number: uint64(i + 1)}); err != nil {
			t.Error(err)
		}
		closeGate()
	}
}
