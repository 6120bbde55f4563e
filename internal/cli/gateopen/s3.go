package gateopen

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/miniostore"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/output"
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
		Creds:  credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}),
		Secure: at.Scheme == "https", Region: os.Getenv("AWS_REGION"),
	})
	if err != nil {
		return nil, nil, exit.Usagef("--endpoint: %w", err)
	}
	store := miniostore.New(client, bucket)
	if _, _, err := store.Get(ctx, key); err != nil {
		if answer, ok := errors.AsType[*s3gate.AnswerError](err); ok && answer.Status == http.StatusNotFound {
			err = fmt.Errorf("%w at %s: %w", errNoGate, p.Place, err)
		}
		return nil, nil, err
	}
	g, err := s3gate.New(ctx, s3gate.Config{Store: store, Key: key, Lock: p.Lock, Name: "s3", Slots: p.Slots, AllowShared: true, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, err
	}
	return g, func() {}, nil
}
