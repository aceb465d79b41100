//go:build !linux

package halfopen

import "syscall"

func holdHandshake(_, _ string, _ syscall.RawConn) error { return nil }
