package fsm

import (
	"maps"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// putRunSecrets stores the values of a run's secret parameters as secrets, so that a new data key encrypts them again.
func (a *applier) putRunSecrets(run string, secrets []*provisionrv1.Secret) *errs.Error {
	for _, s := range secrets {
		name := safeKey(s.GetMetadata().GetName())
		switch {
		case !state.IsRunSecret(name) || a.LastSecret(name) != nil || len(s.GetCiphertext()) > maxCiphertext:
			return errs.New(errs.Invalid, "cannot store %q as the value of a parameter", clip(name, maxName))
		case s.GetKeyVersion() < a.SealedKey().GetNewest():
			return errs.New(errs.Conflict, "the data key was rotated while the run was being started").WithHint("start it again")
		}
		s = state.ShallowCopy(s)
		s.Metadata = &provisionrv1.Metadata{Name: name, Version: a.version, Annotations: map[string]string{state.RunSecretOwner: run}}
		a.Put(s)
	}
	return nil
}

// deleteRunSecrets deletes the values that a run was given, but not those that it has from its parent.
func (a *applier) deleteRunSecrets(r *provisionrv1.WorkflowRun) {
	for _, name := range slices.Sorted(maps.Values(r.GetParameters())) {
		if secret, owner := a.RunSecret(name); owner == r.GetMetadata().GetName() {
			a.Delete(secret)
		}
	}
}
