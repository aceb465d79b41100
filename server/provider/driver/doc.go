// Package driver has the rules that are the same on every cloud, so that a provider only speaks its cloud's API.
//
// Each file covers one kind of resource. It declares the few calls that a provider implements, and builds that part of the contract in
// package provider on them. Idempotent creation and the packing of firewall rules stay with each cloud.
package driver
