package cluster

import (
	"os"
	"strings"
	"testing"

	"holdfast/fence"
)

// Errors quoted a malformed address, domain or path, which can be a secret in the wrong place.
func TestErrorsShowNoMisplacedSecret(t *testing.T) {
	secrets := []string{
		"postgres://ann:s3cr3t@db/shop",
		"redis://db:1?auth=s3cr3t",
		"ann:s3cr3t",
		strings.Repeat("s3cr3t", 11),
		"-----BEGIN PRIVATE KEY-----\ns3cr3t/x=\n-----END PRIVATE KEY-----",
	}
	valid := map[string]string{
		"HOLDFAST_SERVER":         "127.0.0.1:1",
		"HOLDFAST_CA":             "system",
		"HOLDFAST_CERT":           os.DevNull,
		"HOLDFAST_KEY":            os.DevNull,
		"HOLDFAST_SERVICE_DOMAIN": "",
	}
	for _, secret := range secrets {
		check := func(place string, err error) {
			if err == nil || strings.Contains(err.Error(), "s3cr3t") {
				t.Errorf("%q as %s: %v", secret, place, err)
			}
		}
		_, err := Dial(t.Context(), secret, nil)
		check("the address", err)
		_, err = Dial(t.Context(), "127.0.0.1:1", &Options{ServiceDomain: secret})
		check("the domain", err)
		_, err = fence.ParseToken(secret)
		check("a fencing token", err)
		for wrong := range valid {
			for name, value := range valid {
				t.Setenv(name, value)
			}
			t.Setenv(wrong, secret)
			_, err = DialEnv(t.Context(), nil)
			check(wrong, err)
		}
	}
}
