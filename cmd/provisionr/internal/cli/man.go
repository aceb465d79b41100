package cli

import (
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
)

func newMan() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIRECTORY",
		Short:   "Write a manual page for every command",
		Example: `  provisionr man ~/.local/share/man/man1`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := os.MkdirAll(args[0], 0o755)
			if err == nil {
				prepareMan(cmd.Root())
				err = doc.GenManTree(cmd.Root(), &doc.GenManHeader{Source: "Provisionr " + version.Version, Manual: "Provisionr manual"}, args[0])
			}
			if err != nil {
				return errs.New(errs.Invalid, "cannot write the manual pages: %w", err)
			}
			return nil
		},
	}
}

// prepareMan keeps the layout of help texts, which the generator would read as Markdown.
func prepareMan(cmd *cobra.Command) {
	if cmd.DisableAutoGenTag = true; cmd.Long != "" {
		cmd.Long = "```\n" + cmd.Long + "\n```"
	}
	for _, sub := range cmd.Commands() {
		prepareMan(sub)
	}
}
