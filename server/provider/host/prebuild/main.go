// Command prebuild builds the root file system of the local provider's default machines, as a server does at its first start. That
// keeps only one processor busy, so `make demo` and `make test` run this while they compile.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	config := archive.Config{CacheDir: os.Getenv("PROVISIONR_CACHE")}
	if _, err := archive.Open(config).Container(ctx, rootfs.Default()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
