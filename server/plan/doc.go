// Package plan says what a request would do: which fields change, which machines come and go, what is lost or newly exposed, and what
// happens to other pools.
//
// [Make] makes every plan, as a pure function of the request and the state: no I/O, no clock. The state machine makes the state after, so
// a plan never repeats its rules. What only machines know is fetched by the caller and passed in, see [Sample]. A context only ends
// the work early.
//
// Of a pool that the caller may not see, a plan says only that it exists.
package plan
