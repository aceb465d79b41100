// Package rtnl reads and changes links, addresses, routes and rules with github.com/vishvananda/netlink, as values that can be compared.
//
// A [Route] is in the main table. Adding an existing address or deleting a missing entry succeeds. A listing is complete or an
// error. Each request has its own socket, in the network namespace of the calling thread, and the library's time-out of a minute.
package rtnl
