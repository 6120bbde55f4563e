// Replicas is an API that any number of processes can serve at once. Its handlers pass the
// Fencing-Token header to the PostgreSQL gate. See docs/gates/http-replicas.md.
package main

import (
	"context"
	"database/sql"
	"flag"
	"log"
	"net/http"
	"os"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"holdfast/gate/sqlgate"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8080", "address to listen on")
	flag.Parse()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	gate, err := sqlgate.NewPostgres(context.Background(), db, sqlgate.Config{Lock: "invoices"})
	if err != nil {
		log.Fatal(err)
	}
	server := &http.Server{Addr: *listen, Handler: routes(gate), ReadHeaderTimeout: time.Minute}
	log.Fatal(server.ListenAndServe())
}
