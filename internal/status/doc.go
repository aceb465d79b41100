// Package status is the room that owns how the command line, the console and notifications arrange and word what the API reports.
//
// May import the rooms: text, manifest, api.
package status
