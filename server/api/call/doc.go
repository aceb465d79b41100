// Package call implements the interceptors that every API call passes through, whether it came over gRPC, REST or the web console.
//
// Before the handler runs, they authorise the caller, validate the request, and answer a retried write with its first result.
// Afterwards, they remove data that the caller may not see, filter, sort and page lists, and classify errors with an errs.Kind.
package call
