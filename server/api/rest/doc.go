// Package rest serves the REST API: the routes under /v1/ with their server-sent events, the OpenAPI documents that describe them, and
// the node source for Rundeck.
//
// The gateway has no business logic. It turns a request into an in-process gRPC call on the [Loopback], so that the request is
// authorised, validated and audited like any other. It adds only features of HTTP and JSON: YAML manifests, the distinction between
// absent and empty fields, ETags, and errors as problem documents (application/problem+json).
package rest

//test:run race
