// Package streaming is what the bundled stores offer beyond s3gate.Store:
// transfers without extra copies, and object metadata.
package streaming

import (
	"bytes"
	"context"
	"io"
)

// Metadata is what a guarded object keeps when it is replaced. Content-Encoding
// is left out because it would not describe the envelope.
type Metadata struct {
	ContentType, ContentDisposition, ContentLanguage, CacheControl string
	User                                                           map[string]string
}

// An Object is a download in progress.
type Object struct {
	Body     io.ReadCloser
	Size     int64 // not positive if unknown
	ETag     string
	Metadata Metadata
}

// A Store transfers objects as streams. Its errors and preconditions are those
// of s3gate.Store.
type Store interface {
	// Download opens an object. The caller closes its body.
	Download(ctx context.Context, key string) (Object, error)
	// Upload writes an object and returns its new ETag, if the server sent one.
	Upload(ctx context.Context, key string, body *io.SectionReader, etag string, m Metadata) (string, error)

	// These describe the settings of an object that Upload does not keep. Equal settings have
	// equal descriptions, and that of an absent setting is empty.

	Tags(ctx context.Context, key string) (string, error)
	ACL(ctx context.Context, key string) (string, error)
	Encryption(ctx context.Context, key string) (string, error)
}

type wrapKey struct{}

// WithBodyWrapper returns a context under which [Body] applies wrap. The context carries it through
// a custom Store that delegates to a bundled one.
func WithBodyWrapper(ctx context.Context, wrap func(*bytes.Reader) io.ReaderAt) context.Context {
	return context.WithValue(ctx, wrapKey{}, wrap)
}

// Body returns the reader from which a store's Put uploads data.
func Body(ctx context.Context, data []byte) *io.SectionReader {
	r := bytes.NewReader(data)
	if wrap, ok := ctx.Value(wrapKey{}).(func(*bytes.Reader) io.ReaderAt); ok {
		return io.NewSectionReader(wrap(r), 0, r.Size())
	}
	return io.NewSectionReader(r, 0, r.Size())
}
