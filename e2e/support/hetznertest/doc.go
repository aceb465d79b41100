// Package hetznertest is an in-memory fake of a Hetzner Cloud project: an http.Handler for the part of the /v1 API that the provider
// uses, built on hcloud-go's schema types. It follows Hetzner's API reference, and has never been compared with the real service.
//
// It is strict. It enforces tokens, the limit of 3,600 calls an hour, unique names, the syntax of labels, the limits on user-data,
// firewalls, volumes and networks, and the locking of resources by running actions. A request that a correct client would never send is
// rejected and recorded as a violation.
//
// It reproduces the API's pitfalls: pages shift when items are deleted, a new server has no private address yet, addresses are reused
// immediately, public IPv4 and IPv6 are both enabled by default, and volumes outlive their server.
package hetznertest
