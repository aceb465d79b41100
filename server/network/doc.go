// Package network is the room that owns names and reachability: DNS zones and their keys, what firewalls admit, and the routes between
// networks.
//
// May import the rooms: state.
package network
