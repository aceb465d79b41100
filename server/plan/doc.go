// Package plan says what a request would do: which fields change, which machines come and go, what is lost or newly exposed, and what
// happens to other pools.
//
// [Make] makes every plan, as a pure function of the request and the state: no I/O, no clock. The state machine makes the state after, so
// a plan never repeats its rules. What only machines know is fetched by the caller and passed in, see [Sample]. A context only ends
// the work early.
//
// Of a pool that the caller may not see, a plan says only that it exists.
//
// As a room, with the packages below it, it owns what people are told before and after a change: its effects, what providers say to it,
// and why a machine or a rollout is as it is.
//
// May import the rooms: provider, state, network, pool.
package plan
