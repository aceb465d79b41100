// Package pool groups the packages of the leader's control loop, which launches, repairs and scales pools, rolls out changes and bakes
// images. It is one of the server's layers, which are called rooms.
//
// May import the rooms: provider, state, network, machine.
package pool
