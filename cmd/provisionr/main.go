package main

import (
	"os"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
)

func main() {
	os.Exit(run(render.System(), os.Args[1:]))
}
