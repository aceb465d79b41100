package state

import (
	"iter"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/internal/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Secret returns the secret, whose value is encrypted, or nil.
func (s *Snapshot) Secret(name string) *provisionrv1.Secret {
	if secret := s.LastSecret(name); secret.GetMetadata().GetDeleted() == nil {
		return secret
	}
	return nil
}

// LastSecret returns the secret or, if it was deleted, its tombstone (name and last revision). Machines cache values by name and
// revision, so a new secret of the same name must continue the numbering.
func (s *Snapshot) LastSecret(name string) *provisionrv1.Secret {
	return get[*provisionrv1.Secret](s, TableSecrets, key(name))
}

// Secrets yields all secrets by name.
func (s *Snapshot) Secrets() iter.Seq[*provisionrv1.Secret] {
	return s.secrets(false)
}

// DeletedSecrets yields the tombstones of deleted secrets, by name.
func (s *Snapshot) DeletedSecrets() iter.Seq[*provisionrv1.Secret] {
	return s.secrets(true)
}

func (s *Snapshot) secrets(deleted bool) iter.Seq[*provisionrv1.Secret] {
	return func(yield func(*provisionrv1.Secret) bool) {
		for secret := range scan[*provisionrv1.Secret](s, TableSecrets, idIndex, nil) {
			if (secret.GetMetadata().GetDeleted() != nil) == deleted && !yield(secret) {
				return
			}
		}
	}
}

// SecretsOf returns the names of the secrets that a pool's files and templates refer to, sorted, whether these exist or not.
func SecretsOf(p *provisionrv1.Pool) []string {
	var names []string
	for _, f := range p.GetSpec().GetFiles() {
		if f.GetSecret() != "" {
			names = append(names, f.GetSecret())
		}
		if f.GetTemplate() != "" {
			names = append(names, tmpl.Secrets(f.GetTemplate())...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// PoolsWithSecret yields the pools that refer to a secret, by name.
func (s *Snapshot) PoolsWithSecret(name string) iter.Seq[*provisionrv1.Pool] {
	return func(yield func(*provisionrv1.Pool) bool) {
		for p := range s.Pools() {
			// The demand's secret is not among SecretsOf, because machines must not get it.
			refers := slices.Contains(SecretsOf(p), name) || name != "" && p.GetSpec().GetScaling().GetDemand().GetSecret() == name
			if (refers || s.earlierGenerationUses(p, name)) && !yield(p) {
				return
			}
		}
	}
}

// earlierGenerationUses reports whether machines that a rollout has not reached yet need a secret.
func (s *Snapshot) earlierGenerationUses(p *provisionrv1.Pool, secret string) bool {
	for r := range s.Revisions(p.GetMetadata().GetName()) {
		if r.GetGeneration() < Wanted(p, nil) || !slices.Contains(SecretsOf(s.PoolAt(p, r.GetGeneration())), secret) {
			continue
		}
		for m := range s.MachinesOf(p.GetMetadata().GetName()) {
			if Wanted(p, m) == r.GetGeneration() {
				return true
			}
		}
	}
	return false
}

// WorkflowUses reports whether a workflow names a secret literally.
func WorkflowUses(w *provisionrv1.Workflow, secret string) bool {
	return slices.ContainsFunc(w.GetSpec().GetSteps(), func(step *provisionrv1.WorkflowStep) bool {
		names := []string{step.GetCall().GetSecret(), step.GetRundeck().GetToken()}
		for _, command := range slices.Concat(step.GetMachines().GetSteps(), step.GetMachines().GetUndo()) {
			names = slices.AppendSeq(names, maps.Values(command.GetSecrets()))
		}
		return slices.Contains(names, secret)
	})
}
