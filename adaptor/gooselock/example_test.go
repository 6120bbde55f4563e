package gooselock_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"testing/fstest"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"
	_ "modernc.org/sqlite"

	"holdfast/adaptor/gooselock"
	"holdfast/engine/memlock"
)

// Only the lock's holder migrates the database. On PostgreSQL, use NewPostgresProvider instead.
func Example() {
	ctx := context.Background()
	service := memlock.New(nil) // in production: cluster.Dial, and its Locker
	defer service.Close()
	locker, err := service.Locker(nil)
	if err != nil {
		panic(err)
	}
	defer locker.Close(ctx)
	dir, err := os.MkdirTemp("", "gooselock-example-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "shop.db"))
	if err != nil {
		panic(err)
	}
	defer db.Close()
	files := fstest.MapFS{"1_price.sql": {Data: []byte("-- +goose Up\nCREATE TABLE price (cents int);")}}

	migrations, err := gooselock.New(locker, "migrations/shop")
	if err != nil {
		panic(err)
	}
	versions, err := database.NewStore(database.DialectSQLite3, goose.DefaultTablename)
	if err != nil {
		panic(err)
	}
	provider, err := goose.NewProvider(goose.DialectCustom, db, files,
		goose.WithLocker(migrations), goose.WithStore(migrations.Store(versions, "")))
	if err != nil {
		panic(err)
	}
	done, err := provider.Up(ctx)
	fmt.Println(len(done), "migration:", err)
	// Output:
	// 1 migration: <nil>
}
