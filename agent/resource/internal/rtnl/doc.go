// Package rtnl reads and changes links, addresses and routes through rtnetlink(7).
//
// It uses only the main routing table. Changes are idempotent: adding an existing entry or deleting a missing one succeeds.
package rtnl
