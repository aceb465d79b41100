package findings

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A user's failing check that happens to be named "audit" must not be mistaken for a machine in audit mode. Otherwise the failure would
// never halt a rollout.
func TestCheckNamedAuditIsARealFailure(t *testing.T) {
	if Audits(&provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_CHECK, Subject: "audit"}) {
		t.Error("Audits = true for a failed check named audit, want false")
	}
}
