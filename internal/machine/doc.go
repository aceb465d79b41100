// Package machine groups the definitions about machines that servers and agents must agree on, such as names, digests and formats. It
// is a room: a layer of the source tree whose imports are restricted.
//
// May import the rooms: text.
package machine
