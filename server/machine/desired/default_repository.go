package desired

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/repository"
)

// withRepositorySecrets appends to refs the secrets that pool p needs for the cluster's default backup storage, which pools use if they
// name no repository of their own. For each repository there that p may read, these are its password, which is derived from the
// cluster's secret, and the storage credentials.
//
// settings encodes the repositories' URLs and environment. The caller adds it to its cache key, because those values can change while
// the pool's spec stays the same.
func (v *view) withRepositorySecrets(p *provisionrv1.Pool, refs []*agentv1.SecretRef) (_ []*agentv1.SecretRef, settings string) {
	// add appends a reference under the name that the agent will request, with the revision of the stored secret behind it.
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
