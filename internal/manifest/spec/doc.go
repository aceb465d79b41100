// Package spec decodes YAML manifests into proto messages, applies defaults, validates them, and encodes them back to YAML.
//
// The package works from the proto descriptors, so a new field needs code here only for a default or for a rule that
// annotations cannot express. An invalid manifest is rejected as a whole. The error lists up to 50 problems, sorted by
// position, as `file:line:column: path: message (hint)`. The server repeats the validation, without positions, because it
// does not trust clients.
//
// Checks run in a fixed order: YAML syntax, structure and types, protovalidate annotations, the rules in this package, and
// references between objects. A field that fails one step is not reported again by a later one.
//
// What needs no knowledge of objects is in the packages below: syntax reads a file, scalar reads one value, wording and foreign word
// problems, and compare finds differences.
//
// The package does no I/O and reads no clock. A manifest that exceeds one of the [Limits], or a field's limit of items or bytes, is
// checked no further.
package spec
