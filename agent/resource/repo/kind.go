package repo

import (
	"crypto/sha256"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource"
)

// Kind registers the package with the agent. When a machine leaves its cluster, mirrors are reverted but the pool's repositories stay.
var Kind = resource.Kind{Name: "repository", Field: "repositories", New: New, Leave: resource.Unlist(onlyMirrors), Validate: validate, Proofs: proofs}

func validate(s *desired.State, v *desired.Validator) {
	for from, to := range s.Machine.PackageMirrors {
		v.Each("package mirror", desired.IsWord, from, to)
	}
	for _, r := range s.Pool.Repositories {
		v.Each("repository", desired.Name("-_."), r.Name)
		v.Optional("source of repository "+r.Name, desired.IsWord, slices.Concat(r.Uris, r.Suites, r.Components, []string{r.SignedByUrl})...)
		v.Require(r.SignedByUrl == "" || len(r.SignedBySha256) == sha256.Size, "key of repository %s", r.Name)
	}
}
