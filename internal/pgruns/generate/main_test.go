package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCopiesAreCurrent(t *testing.T) {
	want, err := script()
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join("../../..", copyPath))
	if err != nil || string(got) != want {
		t.Errorf("%s is out of date (%v): run make generate", copyPath, err)
	}
}
