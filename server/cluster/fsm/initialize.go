package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// maxInitializations limits a pool's records of initialized services. A record remains after its service is removed. At the limit,
// further services are refused.
const maxInitializations = 400

// initializeService handles a service's one-time initialization, such as creating a database, which only one machine of a pool may run.
// Before it runs, the command claims that right for a machine. With Completed set, the command records that the service's data exists.
// A completed record is replaced only by one with a higher epoch, the number that a user raises to initialize again.
func (a *applier) initializeService(c *raftlogv1.InitializeService) *errs.Error {
	m, err := a.editMachine(c.GetMachine())
	if err != nil {
		return err
	}
	pool := proto.CloneOf(a.Pool(m.GetSpec().GetPool()))
	if pool == nil {
		return rules.NotFound("pool", m.GetSpec().GetPool())
	}
	record := &provisionrv1.Initialization{Service: c.GetService(), Epoch: c.GetEpoch(), Machine: c.GetMachine()}
	if c.GetCompleted() {
		record.Completed = a.now
	} else if err := a.RefuseInitialization(m, c.GetService(), c.GetEpoch()); err != nil {
		return err
	}
	switch i := state.Initialization(pool, c.GetService()); {
	case i < 0 && len(pool.Initializations) >= maxInitializations:
		return errs.New(errs.Exhausted, "pool %s has initialized %d services, which is the limit", m.GetSpec().GetPool(), maxInitializations)
	case i < 0:
		pool.Initializations = append(pool.Initializations, record)
	case pool.Initializations[i].GetCompleted() != nil && c.GetEpoch() <= pool.Initializations[i].GetEpoch():
		return nil
	default:
		pool.Initializations[i] = record
	}
	pool.Metadata.Version = a.version
	a.Put(pool)
	if c.GetCompleted() {
		a.record(event.ServiceInitialized.New(m,
			fmt.Sprintf("%s has its data on %s, and will not be initialized again", c.GetService(), m.GetSpec().GetSlot())))
	}
	return nil
}
