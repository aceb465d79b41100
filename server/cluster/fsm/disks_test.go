package fsm

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Kept disks belong to a slot (a stable identity, here db-1) and outlive its machines. The replacement m-2 cannot be launched with them
// until the old machine m-1 is gone.
// Safeguard: Only one machine has a kept disk at a time.
func TestKeptDisksHaveOneHolder(t *testing.T) {
	w := newCluster(t)
	db := pool("db", 1)
	db.GetPool().Spec.Hardware = &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}}
	w.mustApply(put(db))
	w.addReadyMachine("m-1", "db", 1)
	w.mustApply(createReplacement("m-2", "db", 1, 1))
	second := launch("m-2", 1)
	second.GetBeginLaunch().Launch.KeptDisks = []uint32{1}
	if err := w.mustRefuse(errs.Conflict, second); !strings.Contains(err.Error(),
		"cannot have the disks of db-1: machine m-1 has them, which is ready") {
		t.Errorf("error = %v, want it to say that m-1 has the disks", err)
	}
	w.terminate("m-1", ready)
	w.mustApply(second)
}
