// Package providercheck queries providers on behalf of plans and audits: whether they can supply the machines that a manifest
// describes, which image is the newest, which resources the cluster has in their accounts, and which permissions, quotas and routes are
// missing.
//
// Checks are read-only. A provider is queried only if its credentials lead to the account that contains its machines. Only a definite
// rejection fails a manifest; a provider that does not respond within [Timeout] causes a warning.
package providercheck
