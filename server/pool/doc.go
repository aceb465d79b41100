// Package pool is the room that owns what the leader does with pools: launches, repairs, rollouts, scaling and baked images.
//
// May import the rooms: provider, state, network, machine.
package pool
