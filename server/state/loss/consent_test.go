package loss

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Generation 5 was approved to replace the machine in slot 1 and to remove slot 2.
func TestConsentCoversOnlyWhatWasApproved(t *testing.T) {
	const byPlan = provisionrv1.Permission_PERMISSION_PLAN
	revision := &provisionrv1.Revision{Generation: 5, Consents: &provisionrv1.Consents{}}
	Allow(revision.Consents, Replace, byPlan, 5, 1)
	Allow(revision.Consents, Remove, byPlan, 5, 2)
	for name, tt := range map[string]struct {
		kind       Kind
		slot       uint32
		launchedAt uint64
		want       provisionrv1.Permission
	}{
		"the approved replacement": {Replace, 1, 4, byPlan},
		"replacing its successor":  {Replace, 1, 5, None},
		"leaving its disk behind":  {LeaveDisk, 1, 4, None},
		"replacing another slot":   {Replace, 3, 4, None},
		"removing a newer machine": {Remove, 2, 5, byPlan},
	} {
		m := &provisionrv1.Machine{Spec: &provisionrv1.MachineSpec{Index: tt.slot, PoolGeneration: tt.launchedAt}}
		if got := consentIn(state.New().Read(), revision, tt.kind, m); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
