// Package api is the room that owns what servers and their clients must agree on beyond the messages.
//
// May import the rooms: text, manifest.
package api
