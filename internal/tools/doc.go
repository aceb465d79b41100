// Package tools is the room that owns the generators of the reference, and the tests of the repository's own rules.
//
// May import the rooms: manifest.
package tools
