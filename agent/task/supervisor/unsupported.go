//go:build !linux

package supervisor

import (
	"context"
	"errors"
	"io"

	"github.com/provisionr/provisionr/agent/host"
)

// Stream fails, because only Linux lets a process adopt all its descendants.
func (Tree) Stream(context.Context, host.Command, io.Writer, io.Writer) (int, error) {
	return 0, errors.ErrUnsupported
}
