package miniostore

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/minio/minio-go/v7"

	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/internal/streaming"
)

type store struct {
	client minio.Core
	bucket string
}

// New returns a Store for a bucket. The client may use any retry policy.
func New(client *minio.Client, bucket string) s3gate.Store {
	return store{minio.Core{Client: client}, bucket}
}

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
	r, info, h, err := s.client.GetObject(ctx, s.bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return streaming.Object{}, answer(err)
	}
	m := streaming.Metadata{
		ContentType: info.ContentType, ContentDisposition: h.Get("Content-Disposition"), ContentLanguage: h.Get("Content-Language"),
		CacheControl: h.Get("Cache-Control"), User: map[string]string{},
	}
	for name, value := range info.UserMetadata {
		m.User["X-Amz-Meta-"+name] = value // without the prefix, the client rejects names such as Expires
	}
	return streaming.Object{Body: r, Size: info.Size, ETag: info.ETag, Metadata: m}, nil
}

func (s store) Upload(ctx context.Context, key string, body *io.SectionReader, etag string, m streaming.Metadata) (string, error) {
	o := minio.PutObjectOptions{
		ContentType: m.ContentType, ContentDisposition: m.ContentDisposition, ContentLanguage: m.ContentLanguage,
		CacheControl: m.CacheControl, UserMetadata: m.User, DisableMultipart: true,
		SendContentMd5: true, // a bucket with Object Lock refuses puts without a checksum
	}
	// The client signs bodies as a stream, and states no length if that is empty.
	o.DisableContentSha256 = body.Size() == 0
	if etag == "" {
		o.SetMatchETagExcept("*")
	} else {
		o.SetMatchETag(etag)
	}
	info, err := s.client.Client.PutObject(ctx, s.bucket, key, body, body.Size(), o)
	return info.ETag, answer(err)
}

func (s store) Delete(ctx context.Context, key string) error {
	return answer(s.client.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{}))
}

func (s store) List(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
			if !yield(o.Key, answer(o.Err)) || o.Err != nil {
				return
			}
		}
	}
}

// answer tells what the store said from what befell the connection.
func answer(err error) error {
	var e minio.ErrorResponse
	if !errors.As(err, &e) || e.StatusCode == 0 {
		return err
	}
	return &s3gate.AnswerError{Status: e.StatusCode, Code: e.Code, Err: err}
}
