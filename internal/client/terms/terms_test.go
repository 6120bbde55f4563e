package terms_test

import (
	"reflect"
	"testing"
	"time"

	"holdfast/internal/client/runs"
	"holdfast/internal/client/terms"
)

func TestMergeKeepsEachFieldInEitherOrder(t *testing.T) {
	all := terms.Terms{
		Shared: true, Limit: 2, Value: []byte{}, LockDelay: time.Second, OncePer: time.Minute, MaxHold: time.Hour,
		RetryFailed: true, Run: &runs.Request{Key: "k"}, Source: "cluster",
	}
	fields := reflect.ValueOf(all)
	for i := range fields.NumField() {
		name := fields.Type().Field(i).Name
		if fields.Field(i).IsZero() {
			t.Fatalf("the test has no value for %s", name)
		}
		one, rest := terms.Terms{}, all
		reflect.ValueOf(&one).Elem().Field(i).Set(fields.Field(i))
		reflect.ValueOf(&rest).Elem().Field(i).SetZero()
		for order, pair := range map[string][2]*terms.Terms{"first": {&one, &rest}, "last": {&rest, &one}} {
			if got, err := terms.Merge(pair[0], pair[1]); err != nil || !reflect.DeepEqual(*got, all) {
				t.Errorf("with %s %s: got %+v and error %v", name, order, got, err)
			}
		}
	}
}
