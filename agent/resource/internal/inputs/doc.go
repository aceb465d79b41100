// Package inputs derives which of a pool's files, downloads and certificates a systemd unit reads when it starts. These are its inputs:
//
//   - its unit file and drop-ins, and the paths that they name
//   - the configuration of its package, and the places in /etc that have its name
//   - the paths that any of those files name in turn
//
// The package only reads files, and prefers the pool's text to the machine's, so a preview finds the same inputs as the run that follows.
// It knows the conventions of systemd and of distributions, and no particular program. ADR 39 gives the reasons.
package inputs
