// Package monitoring is the layer (or "room") of the server that reports to other systems: metrics, traces and notifications.
//
// May import the rooms: state, access, api.
package monitoring
