package gateopen

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func clearAWSSettings(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
}

// Only keys were read, although the help promised the standard credentials.
func TestCredentialsOfARole(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := `{"Code": "Success", "AccessKeyId": "role", "SecretAccessKey": "secret", "Expiration": "2100-01-01T00:00:00Z"}`
		switch {
		case r.Method == http.MethodPost:
			body = `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>
				<Credentials><AccessKeyId>role</AccessKeyId><SecretAccessKey>secret</SecretAccessKey></Credentials>
				</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`
		case r.Method == http.MethodPut, strings.HasSuffix(r.URL.Path, "/security-credentials/"):
			body = "name"
		}
		_, _ = io.WriteString(w, body)
	}))
	defer server.Close()
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, settings := range []map[string]string{
		{"AWS_EC2_METADATA_SERVICE_ENDPOINT": server.URL},
		{"AWS_CONTAINER_CREDENTIALS_FULL_URI": server.URL},
		{"AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ENDPOINT_URL_STS": server.URL},
	} {
		clearAWSSettings(t)
		for name, value := range settings {
			t.Setenv(name, value)
		}
		if got, err := awsCredentials("localhost").GetWithContext(nil); got.AccessKeyID != "role" {
			t.Errorf("%v: got the key %q, %v", settings, got.AccessKeyID, err)
		}
	}
}

func TestInstanceRoleIsOnlyForAWS(t *testing.T) {
	clearAWSSettings(t)
	for host, want := range map[string]bool{"s3.amazonaws.com": true, "s3.cn-north-1.amazonaws.com.cn": true, "127.0.0.1": false, "s3.example.com": false} {
		if _, got := roleEndpoint(host); got != want {
			t.Errorf("%s: got %v", host, got)
		}
	}
}
