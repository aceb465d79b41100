// Package text shortens, quotes and compares text for use in messages, records and commands.
//
// Its subpackages format lists of names, diffs and times, and mask secrets. Together they form a room: a layer of the source tree whose
// imports are restricted.
//
// May import the rooms: none.
package text
