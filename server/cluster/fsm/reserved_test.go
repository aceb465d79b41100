package fsm

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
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

// Earlier releases let two pools reserve the same address. The state machine still changes such pools, as when they scale automatically.
func TestPoolsThatAlreadyShareAnAddressCanChange(t *testing.T) {
	w := clusterUnder(t, replay.AddressesMayBeShared)
	w.mustApply(put(poolWithReservedAddress("db", 1), poolWithReservedAddress("web", 1)))
	w.mustApply(raiseTo(uint32(replay.AddressesMayBeShared)))
	w.mustApply(put(poolWithReservedAddress("web", 2)))
}
