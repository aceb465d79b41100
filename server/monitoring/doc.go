// Package monitoring is the room that owns what servers tell other systems: metrics, traces and notifications.
//
// May import the rooms: state, access, api.
package monitoring
