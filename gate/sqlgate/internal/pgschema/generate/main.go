// Command generate writes the clients' copies of the install script. make generate runs
// it in the repository's root.
package main

import (
	"log"
	"os"

	"holdfast/gate/sqlgate/internal/pgschema"
)

func main() {
	for _, path := range pgschema.Copies {
		if err := os.WriteFile(path, []byte(pgschema.Install(pgschema.Default)), 0o644); err != nil {
			log.Fatal(err)
		}
	}
}
