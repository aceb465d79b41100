// Package netlink is a minimal netlink(7) client: acknowledged requests, dumps and attributes. Callers interpret the
// messages.
//
// A connection belongs to the network namespace of the thread that opened it. It is not safe for concurrent use.
package netlink
