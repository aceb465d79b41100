// Package access is the room that owns who may do what: authentication, roles, sign-in and the audit trail.
//
// May import the rooms: state.
package access
