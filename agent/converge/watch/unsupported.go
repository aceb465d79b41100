//go:build !linux

package watch

import (
	"context"
	"errors"
)

// unsupported takes the place of the sources that need inotify or netlink, which only Linux has.
type unsupported struct{}

type (
	tables  = unsupported
	network = unsupported
)

func newFiles(string) source { return unsupported{} }

func (unsupported) set([]string) {}

func (unsupported) run(context.Context, sink) error { return errors.ErrUnsupported }
