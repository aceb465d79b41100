// Package agenttest is a server for agent tests: real gRPC over mutual TLS on loopback, with its own certificate authority.
// It issues certificates like a real server and hands each session to the test, which scripts the server's side.
package agenttest
