package main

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
)

func openS3Gate(ctx context.Context, p gatePlace) (openGate, func(), error) {
	at, err := url.Parse(p.at)
	if err != nil {
		return nil, nil, usagef("--endpoint: %w", err)
	}
	bucket, key, _ := strings.Cut(strings.TrimPrefix(at.Path, "/"), "/")
	if at.Scheme != "https" && at.Scheme != "http" || at.Host == "" || bucket == "" || key == "" {
		return nil, nil, usagef("--endpoint is %s: want https://host/bucket/key", quoted(p.at))
	}
	client, err := minio.New(at.Host, &minio.Options{
		Creds:  credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}),
		Secure: at.Scheme == "https", Region: os.Getenv("AWS_REGION"),
	})
	if err != nil {
		return nil, nil, usagef("--endpoint: %w", err)
	}
	store := miniostore.New(client, bucket)
	if _, _, err := store.Get(ctx, key); err != nil {
		if answer, ok := errors.AsType[*s3gate.AnswerError](err); ok && answer.Status == http.StatusNotFound {
			err = fmt.Errorf("%w at %s: %w", errNoGate, p.at, err)
		}
		return nil, nil, err
	}
	g, err := s3gate.New(ctx, s3gate.Config{Store: store, Key: key, Lock: p.lock, Name: "s3", Slots: p.slots, AllowShared: true, Logger: quietly()})
	if err != nil {
		return nil, nil, err
	}
	return g, func() {}, nil
}
