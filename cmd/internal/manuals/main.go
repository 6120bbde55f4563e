// Command manuals writes the man pages and shell completions of holdfast. It is a
// separate program so that the binary does not link the man page renderer.
package main

import (
	"errors"
	"log"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"holdfast/cmd/internal/cli"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: manuals DIRECTORY VERSION")
	}
	if err := write(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func write(dir, version string) error {
	man, completions := filepath.Join(dir, "man"), filepath.Join(dir, "completions")
	if err := errors.Join(os.MkdirAll(man, 0o755), os.MkdirAll(completions, 0o755)); err != nil {
		return err
	}
	root := cli.NewRoot()
	root.InitDefaultCompletionCmd()
	root.DisableAutoGenTag = true
	keepLayout(root)
	return errors.Join(
		doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Holdfast " + version, Manual: "Holdfast Manual"}, man),
		root.GenBashCompletionFileV2(filepath.Join(completions, "holdfast.bash"), true),
		root.GenZshCompletionFile(filepath.Join(completions, "_holdfast")),
		root.GenFishCompletionFile(filepath.Join(completions, "holdfast.fish"), true),
	)
}

// keepLayout marks help texts as preformatted. The generator reads them as Markdown,
// which would run their tables together.
func keepLayout(cmd *cobra.Command) {
	if cmd.Long != "" {
		cmd.Long = "```\n" + cmd.Long + "\n```"
	}
	for _, sub := range cmd.Commands() {
		keepLayout(sub)
	}
}
