//go:build !linux || noserver

package main

import (
	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
)

// run runs the client-only build of the CLI and returns its exit code. A hidden placeholder for `server` and `dev` tells the user where
// to get those commands.
func run(s render.Streams, args []string) int {
	server := &cobra.Command{
		Use: "server", Aliases: []string{"dev"}, Hidden: true, DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return errs.New(errs.Unsupported, "cannot run a server: this build has only the command line").
				WithHint("install the package provisionr on a Linux host, then connect with `provisionr context add`")
		},
	}
	return cli.Main(cli.New(s, server), s, args)
}
