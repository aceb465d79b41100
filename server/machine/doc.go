// Package machine is the room that owns what a server does for one machine: the downloads of its boot, its desired state, and the session
// of its agent.
//
// May import the rooms: provider, state, network.
package machine
