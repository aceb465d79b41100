// Package rest serves the API over plain HTTP: the routes under /v1/ with their server-sent events, the documents that describe
// them, and the node source for Rundeck.
//
// The gateway decides nothing. It turns a request into a call on the [Loopback], so that it meets the same authorisation, validation
// and audit as one over gRPC. What it adds is what JSON and HTTP need: YAML manifests, the difference between absent and empty, ETags,
// and errors as problem documents.
package rest
