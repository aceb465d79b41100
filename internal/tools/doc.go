// Package tools groups the generators of the reference documentation, and the tests that enforce the repository's conventions. It is a
// room: a layer of the source tree whose imports are restricted.
//
// May import the rooms: manifest.
package tools
