// Package vitals follows the pool's units over time, because one look cannot tell a healthy service from a crash loop, or a
// wrapper from the servers behind it.
//
// A listed unit is judged together with its parts: the units that stop with it, the services that a target wants, and what a
// socket, timer or path starts. The proof, the repairs and the question of whether a change needs a turn all use that judgement.
//
// A unit that is down for a moment fails nothing. It makes the machine shaky instead, and a shaky machine does not claim that its
// proofs are settled. The monitor changes no unit, and it sleeps while systemd signals nothing.
package vitals
