package updates

import (
	"fmt"
	"maps"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// lockAdvice says how each locked pool gets its pending updates.
func lockAdvice(machines []*provisionrv1.MachineUpdates) []string {
	advice := map[string]string{}
	for _, m := range machines {
		if m.PackageLock == "" || m.Pending == 0 && m.State != Older {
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
