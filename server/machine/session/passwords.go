package session

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/repository"
)

// OtherPasswords returns the other passwords of the caller's backup repository, with one of which its agent adds a key for the present
// one. They are never logged or cached.
func (h *Hub) OtherPasswords(ctx context.Context, req *agentv1.OtherPasswordsRequest) (*agentv1.OtherPasswordsResponse, error) {
	m, err := h.authenticate(ctx, "other passwords")
	if err != nil {
		return nil, err
	}
	s := h.cfg.State.Read()
	if h.cfg.Secrets == nil || s.FeatureLevel() < state.LevelSafeDefaults {
		return nil, errs.New(errs.Unsupported, "passwords are not changed until the upgrade is finished").WithHint("%s", state.LevelHint)
	}
	id := m.GetMetadata().GetName()
	pool := s.PoolOf(s.Machine(id))
	present, ok := repository.PasswordOf(s, pool)
	all := repository.Passwords(s, pool)
	start := repository.Start(s, pool)
	readsStart := start != nil && start.SecretName() == req.GetPresent().GetName()
	if readsStart {
		if all = start.Passwords(s); len(all) > 0 {
			present = all[0]
		}
	}
	if !ok || present.Secret.GetRevision() != req.GetPresent().GetRevision() || present.Secret.GetRestore() != req.GetPresent().GetRestore() {
		return nil, errs.New(errs.Conflict, "machine %s has another password by now", id)
	}
	answer := &agentv1.OtherPasswordsResponse{}
	for _, password := range all {
		if password == present {
			continue
		}
		value, err := password.Value(h.cfg.Secrets.OpenSecret)
		if err != nil {
			return nil, errs.New(errs.KindOf(err), "cannot open a password of the repository: %w", err)
		}
		answer.Passwords = append(answer.Passwords, value)
	}
	if len(answer.Passwords) > 0 {
		answer.Ahead = machinesAhead(s, m, present)
		answer.Unused = !readsStart && answer.Ahead == 0 && h.allHavePassword(s, pool.GetMetadata().GetName(), present)
	}
	return answer, nil
}

func hasPassword(s *state.Snapshot, p *provisionrv1.Pool, password repository.Password) bool {
	own, ok := repository.PasswordOf(s, p)
	return ok && own == password
}

// machinesAhead counts the pool's earlier slots whose machines are to have a password.
func machinesAhead(s *state.Snapshot, m *provisionrv1.Machine, password repository.Password) (n uint32) {
	for slot := range s.SlotsOf(m.GetSpec().GetPool()) {
		other := s.Machine(slot.GetHolder())
		if other != nil && other.GetSpec().GetIndex() < m.GetSpec().GetIndex() && hasPassword(s, s.PoolOf(other), password) {
			n++
		}
	}
	return n
}

// allHavePassword reports whether a pool's newest generation has a password, and each machine has received it. A machine that is cut
// off goes on making backups with the password that it knows.
func (h *Hub) allHavePassword(s *state.Snapshot, pool string, password repository.Password) bool {
	for m := range s.MachinesOf(pool) {
		if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
			continue
		}
		if !hasPassword(s, s.PoolOf(m), password) || m.GetStatus().GetAgent().GetDesiredHash() != h.compiler.Hash(s, m.GetMetadata().GetName()) {
			return false
		}
	}
	return hasPassword(s, s.Pool(pool), password)
}
