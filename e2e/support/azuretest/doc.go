// Package azuretest is a strict fake of the part of Azure that the provider uses: one resource group in one region, with one virtual
// network. It is an http.Handler in front of the SDK's own fake servers, which decode the requests into the SDK's types and encode the
// responses.
//
// It reproduces the behaviours of Azure that are hard for a client to handle:
//
//   - Writes are asynchronous operations, and new resources are missing from lists for a while.
//   - A VM for which there is no capacity is accepted and then fails.
//   - A rejected or failed VM leaves its network interface reserved for three minutes, and deleting it leaves its disks behind.
//   - Resource IDs are returned in a different letter case.
//   - Calls are rate-limited for each VM.
//   - New subnets have no outbound access.
//   - Permissions are enforced, including those on the resources that a request refers to.
//
// Operations do not run in the background. Each call reads the clock and finishes those that are due, so the fake also works inside a
// synctest bubble.
package azuretest
