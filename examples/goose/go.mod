module holdfast/examples/goose

go 1.27.0

replace holdfast => ../..

replace holdfast/adaptor/gooselock => ../../adaptor/gooselock

require (
	github.com/jackc/pgx/v5 v5.14.1
	github.com/pressly/goose/v3 v3.30.2
	holdfast v0.0.0-00010101000000-000000000000
	holdfast/adaptor/gooselock v0.0.0-00010101000000-000000000000
)

require (
	connectrpc.com/connect v1.21.1 // indirect
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/pgservicefile v0.0.0-20240606120523-5a60cdf6a761 // indirect
	github.com/jackc/puddle/v2 v2.2.4 // indirect
	github.com/mfridman/interpolate v0.2.0 // indirect
	go.uber.org/multierr v1.11.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

// modernc.org/sqlite wants the very version that it was made for, as the root module has it.
exclude modernc.org/libc v1.80.2
