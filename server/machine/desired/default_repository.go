package desired

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/repository"
)

// withRepositorySecrets appends to refs the secrets that a pool needs to use the cluster's default backup repository. It also returns
// the repository's settings as a string for a cache key, because they can change without a new generation of the pool.
func (v *view) withRepositorySecrets(p *provisionrv1.Pool, refs []*agentv1.SecretRef) (_ []*agentv1.SecretRef, settings string) {
	add := func(name, stored string) {
		if !slices.ContainsFunc(refs, func(r *agentv1.SecretRef) bool { return r.Name == name }) {
			secret := v.s.Secret(stored)
			refs = append(refs, &agentv1.SecretRef{Name: name, Revision: secret.GetRevision(), Restore: secret.GetRestore()})
		}
	}
	for _, r := range repository.Readable(v.s, p) {
		add(r.SecretName(), r.Default.Secret)
		for _, name := range spec.StorageSecrets(repository.Inherited(r.Default, p)) {
			add(name, name)
		}
		settings += fmt.Sprintf("%q%q", r.URL(), r.Default.Environment)
	}
	return refs, settings
}

// setRepository fills in the repository that a pool backs up to and the repository that its new machines restore from, taking the
// cluster's default repository into account.
func (v *view) setRepository(b *agentv1.Backups, p *provisionrv1.Pool) {
	resolved := repository.Backups(v.s, p)
	b.Repository, b.Secret, b.Environment = resolved.Repository, resolved.Secret, resolved.Environment
	if start := repository.Start(v.s, p); start != nil {
		b.StartRepository, b.StartSecret = start.URL(), start.SecretName()
	}
}
