package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// maintainServiceCA manages the CA that issues TLS certificates to the services on users' machines. It creates the CA when a pool first
// requests a certificate, and advances the CA's rotations step by step. It runs while this server is the leader.
func (a *authorities) maintainServiceCA(ctx context.Context) error {
	return a.runLoop(ctx, a.updateServiceCA, state.TablePools)
}

// updateServiceCA creates the service CA or commits the next step of its rotation, if either is due. It returns the time until the next
// check, or zero if there is nothing to do until the state changes.
func (a *authorities) updateServiceCA(ctx context.Context) (time.Duration, error) {
	s := a.store.Read()
	if len(state.ServiceAuthorities(s.Authorities())) == 0 {
		if !wantsCertificates(s) {
			return 0, nil
		}
		command, err := a.ca.NewServices()
		if err == nil {
			err = a.commit(ctx, command)
		}
		return authorityRetry, err
	}
	commands, next, err := a.ca.DueServices()
	if err != nil {
		return authorityRetry, err
	}
	if len(commands) == 0 {
		return max(time.Until(next), authorityRetry), nil
	}
	if behind := machinesBehind(s); len(behind) > 0 {
		return authorityRetry, fmt.Errorf("the authority for services waits for %s to converge", text.Few(behind))
	}
	for _, command := range commands {
		if err := a.commit(ctx, command); err != nil {
			return authorityRetry, err
		}
	}
	return authorityRetry, nil
}

// wantsCertificates reports whether a pool has certificates.
func wantsCertificates(s *state.Snapshot) bool {
	for p := range s.Pools() {
		if len(p.GetSpec().GetCertificates()) > 0 {
			return true
		}
	}
	return false
}

// machinesBehind returns the slots of working machines that may not use the current CAs yet, for example because they are waiting for
// permission to restart a service. The next step of a rotation would make them and their peers reject each other.
func machinesBehind(s *state.Snapshot) (slots []string) {
	var compiler desired.Compiler
	for m := range s.Machines() {
		pool := s.PoolOf(m).GetSpec()
		if !poolview.Works(m) || len(pool.GetCertificates()) == 0 || pool.GetMode() == "audit" {
			continue
		}
		if agent := m.GetStatus().GetAgent(); !agent.GetConverged() || agent.GetDesiredHash() != compiler.Hash(s, m.GetMetadata().GetName()) {
			slots = append(slots, m.GetSpec().GetSlot())
		}
	}
	return slots
}
