// Package provider is the contract between the control plane and the clouds or hosts that run machines.
//
// Every call but Restart must be safe to delay or repeat. Launch is idempotent by machine id and attempt. An error never means that a machine is
// absent: only a complete List without it, or a successful Terminate, does. A provider waits for its [Limiter] before each API call.
// It does not retry a call that may have taken effect; it returns Unknown and the caller retries.
//
// The conformance suite of every provider is in e2e/support/providertest.
//
// As a room, with the packages below it, it owns the contract with clouds and hosts, the rules that they share, and one package for each
// of them.
//
// May import the rooms: none.
package provider
