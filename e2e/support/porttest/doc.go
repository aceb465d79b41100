// Package porttest reserves ports for servers that tests start, stop and start again.
//
// Listening on port 0 and closing the socket is not enough: the kernel may give that port to any other socket before the server binds it.
package porttest
