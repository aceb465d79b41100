// Package visible filters API responses by the caller's permissions, so that lists, watches, events, stored plans and errors do not
// reveal data that the caller could not read directly.
//
// Only admins see users and their credentials. A caller who has only grants (roles on specific pools) sees nothing of other pools.
// Responses share memory with the state, so a message is copied before it is changed.
package visible
