// Package providercheck asks providers what only they know: whether they can supply what a manifest wants, which image is the newest, what
// the cluster has in their accounts, and which permissions, quotas and routes those lack.
//
// A check changes nothing at a provider. It asks only a provider that reaches the account of its machines. Only a definite refusal
// fails a manifest; a provider that does not answer within [Timeout] causes a warning.
package providercheck
