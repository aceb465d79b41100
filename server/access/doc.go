// Package access is the room that owns who may do what: authentication, roles, sign-in and the audit trail.
//
// What depends on the values in a request is decided in server/api: the lifetimes of tokens (access.go), and what the operator of one
// pool may change (grants.go).
//
// May import the rooms: state.
package access
