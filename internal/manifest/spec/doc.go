// Package spec decodes YAML manifests into proto messages, applies defaults, validates them, and encodes them back to YAML.
//
// The package works from the proto descriptors, so a new field needs code here only for a default or for a rule that annotations cannot
// express. An invalid manifest is rejected as a whole. The error lists up to 50 problems, sorted by position, as `file:line:column:
// path: message (hint)`. The server repeats the validation, without positions, because it does not trust clients.
//
// Checks run in a fixed order: YAML syntax, structure and types, protovalidate annotations, the rules in this package, and references
// between objects. A field that fails one step is not reported again by a later one.
//
// Code that does not depend on specific kinds of objects is in subpackages: syntax parses a file, scalar parses one value, wording and
// foreign produce error messages and hints, and compare finds differences.
//
// The package does no I/O and does not read the clock. Checking stops if a manifest exceeds one of the [Limits], or a field's limit on
// items or bytes.
package spec
