package cli

import (
	"cmp"
	"os"
	"regexp"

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

var indentedLines = regexp.MustCompile(`(?m)(^  .*\n)+`)

// prepareMan turns help texts into the Markdown that the generator expects: indented lines keep their layout.
func prepareMan(cmd *cobra.Command) {
	cmd.DisableAutoGenTag = true
	cmd.Long = indentedLines.ReplaceAllString(cmp.Or(cmd.Long, cmd.Short)+"\n", "\n```\n$0```\n\n")
	for _, sub := range cmd.Commands() {
		prepareMan(sub)
	}
}
