// Package driver implements the logic that is the same on every cloud, so that a provider only has to call its cloud's API.
//
// Each file covers one kind of resource. It declares a small interface of API calls for providers to implement, and uses those calls to
// implement the matching interface of package provider. Each provider remains responsible for creating resources idempotently and for
// packing firewall rules into its cloud's format.
package driver
