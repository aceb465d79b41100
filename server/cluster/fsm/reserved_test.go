package fsm

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func poolWithReservedAddress(name string, size uint32) *provisionrv1.Object {
	o := pool(name, size)
	o.GetPool().Spec.Placement = &provisionrv1.Placement{PublicAddresses: []string{"198.51.100.7"}}
	return o
}

func TestOnlyOnePoolReservesAnAddress(t *testing.T) {
	w := newCluster(t)
	w.mustRefuse(errs.Conflict, put(poolWithReservedAddress("db", 1), poolWithReservedAddress("web", 1)))
	w.mustApply(put(poolWithReservedAddress("db", 1)))
	w.mustRefuse(errs.Conflict, put(poolWithReservedAddress("web", 1)))
	// One request can move the address from db to web.
	w.mustApply(put(poolWithReservedAddress("web", 1), pool("db", 1)))
}

// Before the feature level LevelLosses, two pools could reserve the same address. They must remain editable after the upgrade.
func TestPoolsThatAlreadyShareAnAddressCanChange(t *testing.T) {
	w, first := newFixture(t), initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = state.LevelLosses - 1
	w.mustApply(first)
	w.mustApply(put(poolWithReservedAddress("db", 1), poolWithReservedAddress("web", 1)))
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: state.LevelLosses}}})
	w.mustApply(put(poolWithReservedAddress("web", 2)))
}
