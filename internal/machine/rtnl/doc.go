// Package rtnl reads and changes links, addresses and routes with github.com/vishvananda/netlink, as values that can be compared.
//
// It uses only the main routing table. Adding an existing address or deleting a missing entry succeeds. A listing is complete or an
// error. Each request has its own socket, in the network namespace of the calling thread, and the library's time-out of a minute.
package rtnl
