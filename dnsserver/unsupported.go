//go:build !linux

package dnsserver

import "errors"

// These system calls are never made, because configureUDPSocket fails before a socket is opened.
const sysRecvmmsg, sysSendmmsg = 0, 0

func configureUDPSocket(int, bool, bool) error { return errors.New("the server runs only on Linux") }
