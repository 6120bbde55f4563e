package remote

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
)

// Commands tried the default server, and said nothing of the variable that the user had set.
func TestIgnoredVariablesAreNamed(t *testing.T) {
	var stderr strings.Builder
	cmd := &cobra.Command{Use: "top"}
	AddServerFlags(cmd)
	cmd.SetErr(&stderr)
	cmd.SetContext(t.Context())
	if err := cmd.ParseFlags(nil); err != nil {
		t.Fatal(err)
	}
	t.Setenv(EnvServer, "")
	t.Setenv("HOLDFAST_ADDR", "db:5432")
	for _, engine := range []string{"", "postgres://db/shop"} {
		t.Setenv(flags.EnvEngine, engine)
		WarnOfGuesses(cmd)
	}
	if strings.Count(stderr.String(), "HOLDFAST_ADDR is ignored") != 1 {
		t.Errorf("want one warning, got %q", &stderr)
	}
	_, err := dial(cmd, func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no server") })
	if exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), flags.EnvEngine+" is set") {
		t.Errorf("got %v after %q", err, &stderr)
	}
}
