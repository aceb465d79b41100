// Package rules validates changes to the replicated state: names and records must be valid, ranges must not overlap, references must
// exist, and a machine's phases must follow their order. The state machine calls these rules before it writes.
//
// A rule reads a snapshot and changes nothing. It returns nil, or the error that refuses the request. Errors are stored with the
// request, so their texts are replicated state, and any change of a rule needs a new feature level (the version of behaviour that all
// servers support). That is also why the state machine does not rely on the validation of manifests, which each release may tighten.
package rules
