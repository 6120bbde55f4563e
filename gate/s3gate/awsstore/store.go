package awsstore

import (
	"context"
	"errors"
	"io"
	"iter"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/internal/streaming"
)

type store struct {
	client *s3.Client
	bucket string
}

// New returns a Store for a bucket. The client may use any retry policy.
func New(client *s3.Client, bucket string) s3gate.Store { return store{client, bucket} }

var _ streaming.Store = store{}

func (s store) Get(ctx context.Context, key string) (body []byte, etag string, err error) {
	o, err := s.Download(ctx, key)
	if err != nil {
		return nil, "", err
	}
	defer o.Body.Close()
	body, err = s3gate.ReadBody(o.Body)
	return body, o.ETag, err
}

func (s store) Put(ctx context.Context, key string, body []byte, etag string) error {
	_, err := s.Upload(ctx, key, streaming.Body(ctx, body), etag, streaming.Metadata{})
	return err
}

func (s store) Download(ctx context.Context, key string) (streaming.Object, error) {
	o, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: &key})
	if err != nil {
		return streaming.Object{}, answer(err)
	}
	return streaming.Object{Body: o.Body, Size: aws.ToInt64(o.ContentLength), ETag: unquote(o.ETag), Metadata: streaming.Metadata{
		ContentType: aws.ToString(o.ContentType), ContentDisposition: aws.ToString(o.ContentDisposition),
		ContentLanguage: aws.ToString(o.ContentLanguage), CacheControl: aws.ToString(o.CacheControl), User: o.Metadata,
	}}, nil
}

func unquote(etag *string) string { return strings.Trim(aws.ToString(etag), `"`) }

func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func (s store) Upload(ctx context.Context, key string, body *io.SectionReader, etag string, m streaming.Metadata) (string, error) {
	in := &s3.PutObjectInput{
		Bucket: &s.bucket, Key: &key, Body: body, ContentLength: aws.Int64(body.Size()),
		ContentType: optional(m.ContentType), ContentDisposition: optional(m.ContentDisposition),
		ContentLanguage: optional(m.ContentLanguage), CacheControl: optional(m.CacheControl), Metadata: m.User,
	}
	if etag == "" {
		in.IfNoneMatch = aws.String("*")
	} else {
		in.IfMatch = aws.String(`"` + etag + `"`)
	}
	out, err := s.client.PutObject(ctx, in)
	if err != nil {
		return "", answer(err)
	}
	return unquote(out.ETag), nil
}

func (s store) Delete(ctx context.Context, key string) error {
	_, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.bucket, Key: &key})
	return answer(err)
}

func (s store) List(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		pages := s3.NewListObjectsV2Paginator(s.client, &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: &prefix})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx)
			if err != nil {
				yield("", answer(err))
				return
			}
			for _, o := range page.Contents {
				if !yield(aws.ToString(o.Key), nil) {
					return
				}
			}
		}
	}
}

// answer tells what the store said from what befell the connection.
func answer(err error) error {
	var e *awshttp.ResponseError
	if !errors.As(err, &e) || e.HTTPStatusCode() == 0 {
		return err
	}
	code := ""
	if said, ok := errors.AsType[smithy.APIError](err); ok {
		code = said.ErrorCode()
	}
	return &s3gate.AnswerError{Status: e.HTTPStatusCode(), Code: code, Err: err}
}
