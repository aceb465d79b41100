package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SelectPools returns the pools with a name, a role and labels, or an error if there are none. What is empty matches every pool.
func (s *Snapshot) SelectPools(name, role string, labels map[string]string) (pools []*provisionrv1.Pool, err error) {
	var roles, wanted []string
	for pool := range s.Pools() {
		roles = append(roles, pool.GetSpec().GetRoles()...)
		hasName := name == "" || name == pool.GetMetadata().GetName()
		hasRole := role == "" || slices.Contains(pool.GetSpec().GetRoles(), role)
		if hasName && hasRole && hasLabels(pool.GetMetadata(), labels) {
			pools = append(pools, pool)
		}
	}
	if len(pools) > 0 {
		return pools, nil
	}
	if name != "" {
		wanted = append(wanted, "the name "+name)
	}
	if role != "" {
		if meant := text.Nearest(role, roles); meant != "" && meant != role {
			role += " (did you mean " + meant + "?)"
		}
		wanted = append(wanted, "the role "+role)
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		wanted = append(wanted, "the label "+key+"="+labels[key])
	}
	return nil, errs.New(errs.NotFound, "no pool has %s", strings.Join(wanted, " and "))
}

func hasLabels(meta *provisionrv1.Metadata, labels map[string]string) bool {
	for key, value := range labels {
		if have, ok := meta.GetLabels()[key]; !ok || have != value {
			return false
		}
	}
	return true
}
