package s3gate

import (
	"context"
	"io"
	"slices"

	"holdfast/gate/s3gate/internal/streaming"
)

// getObject downloads the guarded object.
func (g *Gate) getObject(ctx context.Context) (body []byte, etag string, m streaming.Metadata, err error) {
	progress := trackProgress(ctx)
	s, ok := g.store.(streaming.Store)
	if !ok {
		body, etag, err = g.store.Get(ctx, g.key)
		progress(len(body))
		return body, etag, m, err
	}
	o, err := s.Download(ctx, g.key)
	if err != nil {
		return nil, "", m, err
	}
	defer o.Body.Close()
	body, err = readBody(progressReader{o.Body, progress}, o.Size)
	return body, o.ETag, o.Metadata, err
}

// putObject uploads e in place of the version with the given ETag. It returns the
// new ETag if it is known.
func (g *Gate) putObject(ctx context.Context, e envelope, etag string) (string, error) {
	r := envelopeReader{e.header(), e.payload, trackProgress(ctx)}
	defer r.progress(len(e.payload)) // the next request gets a whole bound
	s, ok := g.store.(streaming.Store)
	if !ok {
		return "", g.store.Put(ctx, g.key, slices.Concat(r.header, r.payload), etag)
	}
	return s.Upload(ctx, g.key, io.NewSectionReader(r, 0, int64(len(r.header)+len(r.payload))), etag, e.metadata)
}

type progressReader struct {
	io.Reader
	progress func(int)
}

func (r progressReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p[:min(len(p), progressStep)])
	r.progress(n)
	return n, err
}

// An envelopeReader reads a header and a payload as one, without joining them.
type envelopeReader struct {
	header, payload []byte
	progress        func(int)
}

// ReadAt relies on an io.SectionReader to keep reads in range.
func (r envelopeReader) ReadAt(p []byte, off int64) (int, error) {
	inHeader := min(int(off), len(r.header))
	n := copy(p, r.header[inHeader:])
	n += copy(p[n:], r.payload[int(off)-inHeader:])
	r.progress(n)
	return n, nil
}
