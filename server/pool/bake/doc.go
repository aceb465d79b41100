// Package bake makes, renews and deletes the images that package recipe asks for. [Loop] runs on the leader, and [Handler] talks to
// baking machines on every server.
//
// A bake is a record that goes through installing, capturing, ready, discarded and cleared, and may skip to discarded at any time.
//
// Invariants:
//   - The record and its launch request are committed before the provider is called, and every step may be repeated. So any leader
//     continues any bake. What a late call leaves is collected: an instance by the control loop, an image by [Loop].
//   - A baking machine has no Machine record, and so cannot join, or get a name, a certificate or a secret. It has a firewall group of
//     its own that admits nothing, and neither the pool's labels nor its cloud identity.
//   - Only a machine that has reported success is captured.
//   - A provider has one baking machine at a time, and the pools' machines come first.
package bake
