package state

import (
	"fmt"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Objection returns why a proof is not acceptable, or "" if it holds or is allowed to be unprovable.
func Objection(proof *provisionrv1.Proof, unprovable []string) string {
	switch proof.GetState() {
	case provisionrv1.ProofState_PROOF_STATE_PROVEN:
		return ""
	case provisionrv1.ProofState_PROOF_STATE_UNPROVABLE:
		if slices.Contains(unprovable, proof.GetAssumption()) {
			return ""
		}
		return fmt.Sprintf("%s cannot be proven: %s", proof.GetAssumption(), proof.GetFound())
	}
	return fmt.Sprintf("%s: expected %s, found %s", proof.GetAssumption(), proof.GetExpected(), proof.GetFound())
}
