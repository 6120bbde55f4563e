package awsstore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

func (s store) Tags(ctx context.Context, key string) (string, error) {
	out, err := s.client.GetObjectTagging(ctx, &s3.GetObjectTaggingInput{Bucket: &s.bucket, Key: &key})
	if err != nil {
		return "", answer(err)
	}
	var tags []string
	for _, tag := range out.TagSet {
		tags = append(tags, aws.ToString(tag.Key)+"="+aws.ToString(tag.Value))
	}
	slices.Sort(tags)
	return strings.Join(tags, "&"), nil
}

func (s store) ACL(ctx context.Context, key string) (string, error) {
	out, err := s.client.GetObjectAcl(ctx, &s3.GetObjectAclInput{Bucket: &s.bucket, Key: &key})
	if err != nil {
		return "", answer(err)
	}
	var grants []string
	for _, g := range out.Grants {
		if g.Grantee != nil {
			grants = append(grants, fmt.Sprintf("%s for %s%s", g.Permission, aws.ToString(g.Grantee.ID), aws.ToString(g.Grantee.URI)))
		}
	}
	slices.Sort(grants)
	return strings.Join(grants, ", "), nil
}

func (s store) Encryption(ctx context.Context, key string) (string, error) {
	out, err := s.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.bucket, Key: &key})
	if err != nil {
		return "", answer(err)
	}
	return strings.TrimSpace(string(out.ServerSideEncryption) + " " + aws.ToString(out.SSEKMSKeyId)), nil
}
