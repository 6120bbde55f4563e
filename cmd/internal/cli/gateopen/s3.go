package gateopen

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/miniostore"
)

func openS3(ctx context.Context, p Config) (Gate, func(), error) {
	at, err := url.Parse(p.Place)
	if err != nil {
		return nil, nil, exit.Usagef("--endpoint: %w", err)
	}
	bucket, key, _ := strings.Cut(strings.TrimPrefix(at.Path, "/"), "/")
	if at.Scheme != "https" && at.Scheme != "http" || at.Host == "" || bucket == "" || key == "" {
		return nil, nil, exit.Usagef("--endpoint is %s: want https://host/bucket/key", output.Quote(p.Place))
	}
	client, err := minio.New(at.Host, &minio.Options{
		Creds:  awsCredentials(at.Hostname()),
		Secure: at.Scheme == "https", Region: os.Getenv("AWS_REGION"),
	})
	if err != nil {
		return nil, nil, exit.Usagef("--endpoint: %w", err)
	}
	statCtx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	_, err = client.StatObject(statCtx, bucket, key, minio.StatObjectOptions{})
	exists := err == nil
	if !p.Create {
		switch status := minio.ToErrorResponse(err).StatusCode; {
		case status == http.StatusNotFound:
			return nil, nil, fmt.Errorf("%w at %s: the bucket or the object does not exist", errNoGate, at.Redacted())
		case status == http.StatusForbidden:
			return nil, nil, fmt.Errorf("read %s: access denied; check the credentials, or create a missing gate with 'holdfast gate init'", at.Redacted())
		case err != nil:
			return nil, nil, err
		}
	}
	g, err := s3gate.New(ctx, s3gate.Config{Store: miniostore.New(client, bucket), Key: key, Adopt: p.Adopt, QuickProbe: exists && !p.FullProbe, Lock: p.Lock, Name: "s3", Slots: p.Slots, AllowShared: true, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, err
	}
	return g, func() {}, nil
}
