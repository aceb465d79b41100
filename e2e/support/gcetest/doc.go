// Package gcetest is an in-memory fake of the Compute Engine v1 REST API, for testing its clients.
//
// It is strict. Every request and response is validated against Google's discovery document (compute-api.json in the module
// google.golang.org/api): path, parameters, properties, formats, enumerations, and required and output-only fields. A request that does
// not conform is rejected. Every mismatch is recorded as a violation, which fails the test.
//
// The behaviour follows Google's API reference. Operations go from PENDING through RUNNING to DONE, and report errors in their body. A
// repeated request ID returns the original operation. The fake also simulates filters, paging, stale lists, quotas, stock-outs,
// preemption and maintenance.
//
// It enforces IAM. The caller has all permissions that `provider policy` can print, until SetPermissions gives it fewer.
//
// ServeMetadata is the metadata server of its instances, for tests that boot guests.
//
// Nothing runs in the background: each request reads the clock and applies the changes that are due. The server therefore also works in
// a testing/synctest bubble, where Config.Pipe provides in-memory connections.
package gcetest
