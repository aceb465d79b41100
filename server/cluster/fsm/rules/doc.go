// Package rules says what the state may hold: valid names and records, ranges that do not overlap, references that exist, and the
// order of a machine's phases. The state machine asks before it writes.
//
// A rule reads a snapshot and changes nothing. It returns nil or the refusal. Refusals are stored with the request, so their texts are
// replicated state, and any change of a rule needs a feature level. That is also why the state machine does not rely on the validation of
// manifests, which each release may tighten.
package rules
