//go:build !linux

package dnsserver

import "errors"

// These system calls are never made, because tune lets no socket be opened.
const sysRecvmmsg, sysSendmmsg = 0, 0

func tune(int, bool, bool) error { return errors.New("the server runs only on Linux") }
