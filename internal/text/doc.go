// Package text shortens, quotes and compares text for use in messages, records and commands.
//
// As a room, with the packages below it, it owns the wording of output: lists, differences, times and masked secrets.
//
// May import the rooms: none.
package text
