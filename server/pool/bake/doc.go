// Package bake creates, renews and deletes baked images, which have a pool's packages preinstalled. To bake an image, a temporary
// "baking machine" installs the packages, and the provider captures its disk. Package recipe decides which images are needed. [Loop]
// runs on the leader, and [Handler] serves baking machines on every server.
//
// Each attempt is stored as a Bake record, whose phases are installing, capturing, ready, discarded and cleared. A bake may skip to
// discarded at any time.
//
// Invariants:
//
//   - The record and its launch request are committed before the provider is called, and every step is idempotent, so any leader can
//     continue any bake. If a delayed call leaks an instance, the pools' control loop deletes it. [Loop] deletes leaked images.
//   - A baking machine has no Machine record, and so cannot join, or get a name, a certificate or a secret. It has its own firewall
//     group, which admits no traffic, and has neither the pool's labels nor its cloud identity.
//   - Only a machine that has reported success is captured.
//   - A provider runs one baking machine at a time, and the pools' machines take priority over it.
package bake
