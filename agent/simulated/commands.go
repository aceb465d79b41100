package simulated

import (
	"context"
	"fmt"
	"io"

	"github.com/provisionr/provisionr/agent/host"
)

// commands lets every command succeed without running it.
type commands struct{}

// Stream reports on stderr that the command was not run. It writes nothing to stdout, because workflows would use that as a result.
func (commands) Stream(_ context.Context, c host.Command, _, stderr io.Writer) (int, error) {
	_, err := fmt.Fprintf(stderr, "simulated: %s was not run\n", c.Path)
	return 0, err
}
