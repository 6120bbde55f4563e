package driver

import (
	"reflect"
	"testing"
	"time"
)

func TestMergeKeepsEachFieldInEitherOrder(t *testing.T) {
	all := Terms{
		Shared: true, Limit: 2, Value: []byte{}, LockDelay: time.Second, OncePer: time.Minute, MaxHold: time.Hour,
		RetryFailed: true, AwaitsLimit: true, Run: &RunRequest{Key: "k"},
	}
	fields := reflect.ValueOf(all)
	for i := range fields.NumField() {
		name := fields.Type().Field(i).Name
		if fields.Field(i).IsZero() {
			t.Fatalf("the test has no value for %s", name)
		}
		one, rest := Terms{}, all
		reflect.ValueOf(&one).Elem().Field(i).Set(fields.Field(i))
		reflect.ValueOf(&rest).Elem().Field(i).SetZero()
		if one.IsZero() {
			t.Errorf("IsZero ignores %s", name)
		}
		for order, pair := range map[string][2]Terms{"first": {one, rest}, "last": {rest, one}} {
			if got, err := MergeTerms(pair[0], pair[1]); err != nil || !reflect.DeepEqual(got, all) {
				t.Errorf("with %s %s: got %+v and error %v", name, order, got, err)
			}
		}
	}
}
