package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"holdfast/internal/testkit/pgtest"
)

// The modes of workers that keep their locks in PostgreSQL.
const (
	engineMode   = "engine"
	advisoryMode = "advisory"
)

// databasePIDs returns the processes that a database has now.
func databasePIDs(database *pgtest.Cluster) ([]int, error) {
	pids := []int{database.PID()}
	children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", pids[0]))
	for child := range strings.FieldsSeq(string(children)) {
		pid, _ := strconv.Atoi(child) // the kernel lists only numbers
		pids = append(pids, pid)
	}
	return pids, err
}
