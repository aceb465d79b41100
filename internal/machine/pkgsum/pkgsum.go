// Package pkgsum computes the digest by which servers tell whether two machines have the same package versions, or the same survey.
package pkgsum

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
)

// Of returns the digest of a map, such as one from package names to versions, or "" if the map is empty. Agents and servers of all
// releases must compute the same digest.
func Of(versions map[string]string) string {
	if len(versions) == 0 {
		return ""
	}
	sum := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		fmt.Fprintf(sum, "%q %q\n", name, versions[name])
	}
	return hex.EncodeToString(sum.Sum(nil)[:16])
}
