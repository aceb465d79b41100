// Package machine is the room that owns what servers and agents must agree on about a machine.
//
// May import the rooms: none.
package machine
