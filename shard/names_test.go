package shard_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/shard"
)

func ExampleOf() {
	index := shard.Of("customer/7", 64)
	fmt.Println(index, shard.Lock("orders", 64, index))
	// Output: 51 orders/64/51
}

// Stored data depends on these values. They were computed with Python's hashlib.
func TestOfNeverChanges(t *testing.T) {
	for key, want := range map[string][2]int{"": {20, 1}, "customer/7": {51, 5}, "größe": {63, 2}} {
		if got := [2]int{shard.Of(key, 64), shard.Of(key, 7)}; got != want {
			t.Errorf("key %q: shards %v of 64 and 7, want %v", key, got, want)
		}
	}
}

func TestNewRejectsInvalidGroups(t *testing.T) {
	client := new(cluster.Client)
	for _, c := range []struct {
		client *cluster.Client
		name   string
		count  int
		opts   *shard.Options
		want   string
	}{
		{nil, "orders", 4, nil, "no client"},
		{client, "orders", 0, nil, "1 to 512"},
		{client, "orders", 513, nil, "1 to 512"},
		{client, "", 4, nil, "empty"},
		{client, "a\nb", 4, nil, "control"},
		{client, strings.Repeat("x", 505), 4, nil, "513"},
		{client, "orders", 4, &shard.Options{Rest: -time.Second}, "Rest"},
		{client, "orders", 4, &shard.Options{Value: make([]byte, 4097)}, "4096"},
	} {
		_, err := shard.New(c.client, c.name, c.count, c.opts)
		if !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want ErrInvalid with %q", err, c.want)
		}
	}
}
