package gateopen

import (
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// awsCredentials looks in the environment, then in the credentials file, and then for a role.
func awsCredentials(storeHost string) *credentials.Credentials {
	providers := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	if endpoint, ok := roleEndpoint(storeHost); ok {
		client := &http.Client{Timeout: 5 * time.Second}
		if os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") == "" {
			client.Transport = &http.Transport{} // a proxy cannot reach this host's metadata
		}
		providers = append(providers, &credentials.IAM{Client: client, Endpoint: endpoint})
	}
	return credentials.NewChainCredentials(providers)
}

// roleEndpoint reports whether to ask for a role, and where. "" selects the usual address.
func roleEndpoint(storeHost string) (endpoint string, ok bool) {
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return os.Getenv("AWS_ENDPOINT_URL_STS"), true
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "", os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return "", true
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"):
		return "", false
	}
	// An instance's role is of no use at another store, and asking for it takes seconds outside EC2.
	endpoint = os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")
	return endpoint, endpoint != "" || strings.HasSuffix(strings.TrimSuffix(storeHost, ".cn"), ".amazonaws.com")
}
