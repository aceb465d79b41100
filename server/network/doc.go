// Package network groups the packages for names and reachability: DNS zones and their keys, the traffic that firewalls allow, and the
// routes between networks. It is one of the server's layers, which are called rooms.
//
// May import the rooms: state.
package network
