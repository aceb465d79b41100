// Package porttest reserves ports and subnets for servers that tests start, stop and start again. Until a test ends, no other
// caller gets what it has reserved, in any process.
//
// Listening on port 0 and closing the socket is not enough: the kernel may give that port to any other socket before the server binds it.
package porttest
