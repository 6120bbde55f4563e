// Package streaming is what the bundled stores offer beyond s3gate.Store:
// transfers without extra copies, and object metadata.
package streaming

import (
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
}
