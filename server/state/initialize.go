package state

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Initialization returns the index of a service in a pool's initializations, or -1.
func Initialization(p *provisionrv1.Pool, service string) int {
	return slices.IndexFunc(p.GetInitializations(), func(i *provisionrv1.Initialization) bool { return i.GetService() == service })
}

// RefuseInitialization returns why a machine may not initialize a service for its pool, or nil. A service starts only after its
// initialization was recorded as completed, so an attempt that died with its machine has produced nothing that others depend on.
func (s *Snapshot) RefuseInitialization(m *provisionrv1.Machine, service string, epoch uint32) *errs.Error {
	pool := s.Pool(m.GetSpec().GetPool())
	i := Initialization(pool, service)
	if i < 0 {
		return nil
	}
	record := pool.Initializations[i]
	switch other := s.Machine(record.GetMachine()); {
	case record.GetCompleted() != nil && epoch <= record.GetEpoch():
		restore := "restore its data"
		if pool.GetSpec().GetBackups() != nil {
			restore = "run `provisionr backup restore " + m.GetSpec().GetSlot() + "`"
		}
		return errs.New(errs.Conflict, "%s was already initialized on %s at %s: %s, or set initialize.epoch to %d to start empty",
			service, record.GetMachine(), record.GetCompleted().AsTime().Format(time.RFC3339), restore, record.GetEpoch()+1)
	case record.GetCompleted() == nil && record.GetMachine() != m.GetMetadata().GetName() &&
		other != nil && other.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE:
		return errs.New(errs.Conflict, "machine %s is initializing %s", record.GetMachine(), service)
	}
	return nil
}
