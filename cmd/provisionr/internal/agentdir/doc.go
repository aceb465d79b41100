// Package agentdir finds the directory with the provisionr-agent and provisionr-wireguard binaries, which machines download from a
// server.
//
// Source checkouts, release archives and OS packages come with that directory. `go install` does not create it, so in that case this
// package assembles it in the user's cache, from binaries that were built from the same source as the server.
package agentdir

//test:run ci
