//go:build linux && !noserver

package main

import (
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/host"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/plugin"
	"github.com/provisionr/provisionr/server/provider/qemu"
	"github.com/provisionr/provisionr/server/provider/static"
)

// kinds returns the kinds of providers in this build.
func kinds() []provider.Kind {
	return append(clouds(),
		local.Kind(),
		plugin.Kind(),
		qemu.Kind(),
		host.SimKind(),
		static.Kind(),
	)
}

// run runs the full build of the CLI, including the server commands, and returns its exit code.
func run(s render.Streams, args []string) int {
	// The local provider starts this same binary as a helper to set up its containers.
	if len(args) > 0 && args[0] == local.InitCommand {
		return local.Init(args[1:])
	}
	return cli.Main(host.NewRoot(s, kinds()...), s, args)
}
