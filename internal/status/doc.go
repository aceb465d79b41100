// Package status groups the code that summarises and formats API responses for the CLI, the console and notifications. It is a room: a
// layer of the source tree whose imports are restricted.
//
// May import the rooms: text, manifest, api.
package status
