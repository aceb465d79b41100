// Package hosting runs the providers of one member. It creates them from the Provider objects, finds those of other members, serves the
// gateways of this host's networks, and removes what providers left on the host.
//
// A provider that cannot be created, or whose kind this build lacks, fails every call: its machines count as unknown, never as gone.
package hosting
