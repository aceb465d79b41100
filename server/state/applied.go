package state

import (
	"bytes"

	"github.com/provisionr/provisionr/internal/errs"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// FirstError returns the error for a request whose ID was applied before: that of the first request, or a refusal if their
// fingerprints differ. It returns nil if the first request succeeded.
func FirstError(first *raftlogv1.AppliedRequest, fingerprint []byte) *errs.Error {
	switch before := first.GetFingerprint(); {
	case len(before) > 0 && len(fingerprint) > 0 && !bytes.Equal(before, fingerprint):
		return errs.New(errs.Conflict, "the idempotency key was already used for a different request").WithHint("use a new key for each change")
	case first.GetErrorKind() != "":
		return &errs.Error{Kind: errs.Kind(first.GetErrorKind()), Message: first.GetErrorMessage(), Hint: first.GetErrorHint()}
	}
	return nil
}
