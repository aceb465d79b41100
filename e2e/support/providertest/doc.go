// Package providertest is the conformance suite that every provider must pass ([Run]).
//
// The suite calls a provider, and uses [Controls] to manipulate and inspect the cloud behind it. For example, it limits capacity and
// quota, drops responses, throttles calls, and creates duplicate or orphaned resources. If a case's controls are unavailable, or a
// provider cannot pass it, Config.Without must list the case with the reason, so that nothing is skipped silently.
//
// [Cloud] is a simulated cloud for testing code that uses providers.
package providertest
