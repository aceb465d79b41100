//go:build !linux

package container

import (
	"context"
	"errors"
	"os"
)

// Start fails, because only Linux has containers.
func Start(context.Context, Spec, *os.File, *os.File) error { return errors.ErrUnsupported }

// Init returns the exit code of a failure.
func Init([]string) int { return 1 }
