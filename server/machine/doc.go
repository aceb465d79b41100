// Package machine groups the packages that serve individual machines: the downloads during boot, the desired state, and the session of
// the agent. It is one of the server's layers, which are called rooms.
//
// May import the rooms: provider, state, network.
package machine
