// Package hosting runs the providers of one server (a member of the cluster). It creates them from the Provider objects, forwards calls
// to providers that run on other servers, listens on the gateways of this host's networks, and removes the resources that providers
// left on the host.
//
// A provider that cannot be created, or whose kind this build lacks, fails every call. Its machines are then treated as unknown, never
// as gone.
package hosting
