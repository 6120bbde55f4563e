package main

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestReportLate(t *testing.T) {
	// A lease of 13 s is renewed at these seconds, and its holder is late with 5 s left.
	for want, renewals := range map[int][]int{0: {7, 14, 21, 28}, 1: {7, 19, 26}, 2: {10, 20, 27}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			began := time.Now()
			var out strings.Builder
			reportLate(ctx, &out, 5*time.Second, func() time.Duration {
				var renewed time.Duration
				for _, second := range renewals {
					if at := time.Duration(second) * time.Second; at <= time.Since(began) {
						renewed = at
					}
				}
				return renewed + 13*time.Second - time.Since(began)
			})
			if got := strings.Count(out.String(), "late\n"); got != want {
				t.Errorf("renewals at %v: late %d times, want %d", renewals, got, want)
			}
		})
	}
}
