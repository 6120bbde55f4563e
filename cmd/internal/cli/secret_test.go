package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/flags"
)

func TestTokenInPlaceOfItsPathIsNotShown(t *testing.T) {
	t.Chdir(t.TempDir())
	const server = " --server 127.0.0.1:1"
	refused := func(token, line string, more ...string) {
		t.Helper()
		var out strings.Builder
		code := Execute(slices.Insert(strings.Fields(line), 1, more...), &out, &out)
		if code == 0 || strings.Contains(out.String(), "s3cr3t") || !strings.Contains(out.String(), "not the secret itself") {
			t.Errorf("holdfast %s with %s: exit code %d: %s", line, token, code, &out)
		}
	}
	for _, token := range []string{"ann:s3cr3t/x+y=", "x$s3cr3t"} {
		for line, flag := range map[string]string{
			"lock list" + server:                     "auth-token-file",
			"run --wait 1s" + server + " a -- true":  "auth-token-file",
			"cron" + server + " a @daily -- true":    "auth-token-file",
			"elect" + server + " a -- true":          "auth-token-file",
			"session end 7" + server:                 "operator-token-file",
			"serve --check --data data":              "operator-token-file",
			"serve --data data --listen 127.0.0.1:0": "operator-token-file",
		} {
			refused(token, line, "--"+flag+"="+token)
			t.Setenv(flags.EnvName(flag), token)
			refused(token, line)
			t.Setenv(flags.EnvName(flag), "")
		}
		if err := os.WriteFile("config", []byte("operator-token-file: "+token), 0o600); err != nil {
			t.Fatal(err)
		}
		refused(token, "serve --check --data data --config config")
		refused(token, "gate http --listen 127.0.0.1:0 --upstream http://127.0.0.1:1 --lock a --marks marks --upstream-max-request 30s --report-to 127.0.0.1:1 --report-token-file "+token)
		refused(token, "run --wait 1s"+server+" --arm http=http://127.0.0.1:1 a -- true", "--arm-header-file", token)
	}
}

// Messages hid only the login of a URL.
func TestSecretParameterIsNotShown(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, address := range []string{
		"postgres://app@127.0.0.1:1/shop?oauth_client_secret=s3cr3t",
		"postgres://127.0.0.1:1/shop?user=app?oauth_client_secret=s3cr3t",
		"postgres://app:s3cr3t?password=s3cr3t@127.0.0.1:1/shop",
		"host=127.0.0.1 port=1 scram_client_key=s3cr3t",
		"host=127.0.0.1 port=1 dbname= oauth_client_secret=s3cr3t",
	} {
		for _, line := range []string{
			"lock list --engine", "lock list --server", "gate sql install --dsn", "run a --ttl", "gate http --listen",
		} {
			var out strings.Builder
			code := Execute(append(strings.Fields(line), address), &out, &out)
			if code == 0 || strings.Contains(out.String(), "s3cr3t") {
				t.Errorf("holdfast %s %s: exit code %d: %s", line, address, code, &out)
			}
		}
	}
}

func TestEveryTokenFileFlagHidesItsValue(t *testing.T) {
	found := 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !strings.HasSuffix(f.Name, "token-file") && !strings.HasSuffix(f.Name, "header-file") {
				return
			}
			found++
			if strings.Contains(flags.Quote(f, "s3cr3t"), "s3cr3t") || !flags.IsPath(f) || flags.Quote(f, "./path") != `"./path"` {
				t.Errorf("%s --%s is not treated as the path of a secret", cmd.CommandPath(), f.Name)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(NewRoot())
	if found == 0 {
		t.Error("no flag names a token file")
	}
}
