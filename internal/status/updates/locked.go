package updates

import (
	"fmt"
	"maps"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// lockAdvice returns a sentence for each pool that needs updates but has locked package versions. The sentence says how to update the
// lock.
func lockAdvice(machines []*provisionrv1.MachineUpdates) []string {
	advice := map[string]string{}
	for _, m := range machines {
		needsUpdate := m.Pending != 0 || m.State == Older
		if m.PackageLock == "" || !needsUpdate {
			continue
		}
		how := "put the ID of a newer lock in its manifest"
		if m.PackageLock == "auto" {
			how = "run `provisionr lock update " + m.Pool + "`"
		}
		advice[m.Pool] = fmt.Sprintf("The packages of pool %s are locked. To update them, %s.", m.Pool, how)
	}
	return slices.Sorted(maps.Values(advice))
}
