// Package remote makes providers callable over gRPC. Some providers work only on the host of one server, their owner, while the
// cluster's leader may be another server. [Server] serves the providers that run in this process. [Directory] returns either a local
// provider or a client that calls the owner. Plugins use the same server and client.
//
// If the owner is unreachable, fails itself or stops partway through a list, the error is provider.Unknown. It is never treated as the
// absence of a machine.
package remote
