package miniostore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
)

func (s store) Tags(ctx context.Context, key string) (string, error) {
	tags, err := s.client.GetObjectTagging(ctx, s.bucket, key, minio.GetObjectTaggingOptions{})
	if err != nil {
		return "", answer(err)
	}
	return tags.String(), nil
}

func (s store) ACL(ctx context.Context, key string) (string, error) {
	info, err := s.client.GetObjectACL(ctx, s.bucket, key)
	if err != nil {
		return "", answer(err)
	}
	var grants []string
	for _, g := range info.Grant {
		grants = append(grants, fmt.Sprintf("%s for %s%s", g.Permission, g.Grantee.ID, g.Grantee.URI))
	}
	slices.Sort(grants)
	return strings.Join(grants, ", "), nil
}

func (s store) Encryption(ctx context.Context, key string) (string, error) {
	info, err := s.client.StatObject(ctx, s.bucket, key, minio.StatObjectOptions{})
	if err != nil {
		return "", answer(err)
	}
	return strings.TrimSpace(info.Metadata.Get(encrypt.SseGenericHeader) + " " + info.Metadata.Get(encrypt.SseKmsKeyID)), nil
}
