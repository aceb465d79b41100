package pkg

import (
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource"
)

// Kind registers the package with the agent.
var Kind = resource.Kind{
	Name: "package", Field: "packages", BeforeServices: true,
	New: New, Leave: leave, Validate: validate, Proofs: proofs,
}

func validate(s *desired.State, v *desired.Validator) {
	for _, p := range s.Pool.GetPackageLock().GetPackages() {
		v.Each("locked package", desired.Name("+._-"), p.Name)
		v.Each("locked version of package "+p.Name, desired.Name(".+:~-"), p.Version)
	}
	for _, p := range s.Pool.Packages {
		v.Each("package", desired.Name("+.-"), p.Name)
		v.Optional("version of package "+p.Name, desired.Name(".+:~-"), p.Version)
		v.Each("question of package "+p.Name, desired.Name("+._:/-"), slices.Collect(maps.Keys(p.Debconf))...)
		v.Optional("repository of package "+p.Name, desired.Name("-_."), p.Repository)
	}
}
