package findings

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestCheckNamedAuditIsARealFailure(t *testing.T) {
	if Audits(&provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_CHECK, Subject: "audit"}) {
		t.Error("its machine would never halt a rollout")
	}
}
