package fence_test

import (
	"encoding/json"
	"errors"
	"os"
	"testing"

	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
)

// The clients of all languages reproduce these vectors.
func TestStampVectors(t *testing.T) {
	var vectors struct {
		Stamps []struct {
			Token fence.Token
			fence.Stamp
		}
		Refused []struct {
			Token fence.Token
			Kind  fence.Kind
		}
		Claims []struct {
			Name            string
			Stored, Offered fence.Token
			Admitted        bool
		}
	}
	text := testutil.Must(os.ReadFile("../clients/conformance/testdata/stamps.json"))(t)
	testutil.Check(t, json.Unmarshal(text, &vectors))
	if len(vectors.Stamps) == 0 || len(vectors.Refused) == 0 || len(vectors.Claims) == 0 {
		t.Fatal("a list of vectors is empty")
	}
	for _, v := range vectors.Stamps {
		if got, err := fence.StampOf(v.Token); err != nil || got != v.Stamp {
			t.Errorf("StampOf(%s) = %+v, %v; want %+v", v.Token, got, err, v.Stamp)
		}
	}
	for _, v := range vectors.Refused {
		if _, err := fence.StampOf(v.Token); fence.KindOf(err) != v.Kind {
			t.Errorf("StampOf(%s): got %v, want the kind %s", v.Token, err, v.Kind)
		}
	}
	for _, v := range vectors.Claims {
		if got := claimAdmitted(t, v.Stored, v.Offered); got != v.Admitted {
			t.Errorf("%s: admitted is %t, want %t", v.Name, got, v.Admitted)
		}
	}
	for _, stored := range vectors.Stamps {
		for _, offered := range vectors.Stamps {
			order, ok := offered.Token.Compare(stored.Token)
			if claimAdmitted(t, stored.Token, offered.Token) != (ok && order >= 0) {
				t.Errorf("the claim of %s over %s disagrees with Compare", offered.Token, stored.Token)
			}
		}
	}
}

func claimAdmitted(t *testing.T, stored, offered fence.Token) bool {
	value := testutil.Must(fence.StampOf(stored))(t).Value
	claim := testutil.Must(fence.StampOf(offered))(t)
	return value == claim.Value || claim.Low <= value && value <= claim.High
}

func TestStampOfZeroToken(t *testing.T) {
	if _, err := fence.StampOf(fence.Token{}); !errors.Is(err, fence.ErrMalformed) {
		t.Errorf("got %v, want ErrMalformed", err)
	}
}
