package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"holdfast/gate/door"
	"holdfast/gate/filegate"
	"holdfast/gate/httpgate"
	"holdfast/gate/memgate"
	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/miniostore"
	"holdfast/internal/testkit/s3test"
)

// document is what replaces a file, a request's body, or an object.
var document = bytes.Repeat([]byte("paid\n"), 200)

func openMemory(context.Context, *environment) (pair, error) {
	g, err := memgate.New(memgate.Config{Lock: lock, Logger: quiet})
	var mu sync.Mutex
	paid := map[int]int{}
	pay := func() error {
		mu.Lock()
		defer mu.Unlock()
		paid[7]++
		return nil
	}
	return pair{
		gate:    g,
		plain:   func(context.Context) error { return pay() },
		guarded: func(ctx context.Context) error { return g.Do(ctx, held, pay) },
	}, err
}

func openFile(ctx context.Context, env *environment) (pair, error) {
	g, err := filegate.New(ctx, filegate.Config{Path: filepath.Join(env.dir, "guarded.json"), Lock: lock, Logger: quiet})
	return pair{
		gate:  g,
		plain: func(context.Context) error { return replaceFile(filepath.Join(env.dir, "plain.json"), document) },
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, func(_ context.Context, u *filegate.Update) error {
				_, err := u.Write(document)
				return err
			})
		},
	}, err
}

// replaceFile writes a file that a crash leaves old or new.
func replaceFile(path string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), "new-")
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Write(content); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

func openHTTP(ctx context.Context, env *environment) (pair, error) {
	d, err := door.New(ctx, door.Config{Lock: lock, Marks: door.MemoryMarks(), Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	work := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })
	plain, guarded := httptest.NewServer(work), httptest.NewServer(httpgate.Guard(d, httpgate.Options{})(work))
	env.cleanup(plain.Close)
	env.cleanup(guarded.Close)
	text := held.String()
	post := func(s *httptest.Server) func(context.Context) error {
		return func(ctx context.Context) error {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.URL, strings.NewReader("paid=true"))
			if err != nil {
				return err
			}
			req.Header.Set(httpgate.Header, text) // both carry it: only the gate differs
			resp, err := s.Client().Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("the server answers %s", resp.Status)
			}
			_, err = io.Copy(io.Discard, resp.Body)
			return err
		}
	}
	return pair{gate: d, plain: post(plain), guarded: post(guarded)}, nil
}

const bucket = "shop"

func startS3() (*minio.Client, error) {
	addr, err := s3test.Start(bucket)
	if err != nil {
		return nil, err
	}
	return minio.New(addr, &minio.Options{Creds: credentials.NewStaticV4("key", "secret", ""), Region: "us-east-1"})
}

func putPlain(client *minio.Client) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := client.PutObject(ctx, bucket, "plain.json", bytes.NewReader(document), int64(len(document)), minio.PutObjectOptions{})
		return err
	}
}

func openObject(ctx context.Context, _ *environment) (pair, error) {
	client, err := startS3()
	if err != nil {
		return pair{}, err
	}
	g, err := s3gate.New(ctx, s3gate.Config{Store: miniostore.New(client, bucket), Key: "guarded.json", Lock: lock, Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	return pair{
		gate:  g,
		plain: putPlain(client),
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, func(_ context.Context, u *s3gate.Update) error {
				_, err := u.Write(document)
				return err
			})
		},
	}, nil
}

func openPrefix(ctx context.Context, _ *environment) (pair, error) {
	client, err := startS3()
	if err != nil {
		return pair{}, err
	}
	g, err := s3gate.NewPrefix(ctx, s3gate.Config{Store: miniostore.New(client, bucket), Key: "guarded", Lock: lock, Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	return pair{
		gate:  g,
		plain: putPlain(client),
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, func(ctx context.Context, b *s3gate.Batch) error { return b.Put(ctx, "document.json", document) })
		},
	}, nil
}
