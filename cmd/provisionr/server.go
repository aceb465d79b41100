//go:build linux && !noserver

package main

import (
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/host"
	"github.com/provisionr/provisionr/server/provider/local"
)

func run(s render.Streams, args []string) int {
	if len(args) > 0 && args[0] == local.InitCommand {
		return local.Init(args[1:])
	}
	return cli.Main(host.NewRoot(s, clouds()...), s, args)
}
