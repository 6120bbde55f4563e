package holdfast_test

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"holdfast"
)

// Run is an alias of an internal type, so go doc shows only the fields that its comment lists.
func TestRunCommentListsEveryField(t *testing.T) {
	source, err := os.ReadFile("once.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[holdfast.Run]()) {
		if field.IsExported() && !strings.Contains(string(source), "//\t"+field.Name+" ") {
			t.Errorf("the comment of Run lacks the field %s", field.Name)
		}
	}
}
