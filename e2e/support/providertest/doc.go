// Package providertest is the conformance suite that every provider must pass ([Run]).
//
// The suite calls a provider and, through [Controls], manipulates the cloud behind it: capacity and quota, lost responses,
// throttling, duplicates, leftovers, sent requests. A case whose controls are unavailable, or that a provider cannot pass, must be
// named in Config.Without with the reason, so that nothing is skipped silently.
//
// [Cloud] is a simulated cloud for testing code that uses providers.
package providertest
