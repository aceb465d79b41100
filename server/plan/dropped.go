package plan

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// droppedPackageWarnings returns a warning about the packages that were removed from a pool's spec, because they stay installed on its
// machines.
func droppedPackageWarnings(before, after *provisionrv1.PoolSpec) []string {
	listed := byKey(after.GetPackages(), (*provisionrv1.Package).GetName)
	var names []string
	for _, p := range before.GetPackages() {
		if !p.Absent && listed[p.Name] == nil {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	warning := "package %s is no longer listed, but stays installed on existing machines: to remove it, list it with `absent: true`"
	if len(names) > 1 {
		warning = "packages %s are no longer listed, but stay installed on existing machines: to remove them, list them with `absent: true`"
	}
	return []string{fmt.Sprintf(warning, text.Few(names))}
}
