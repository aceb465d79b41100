// Package pkgsum computes the digest by which servers tell whether two machines have the same package versions.
package pkgsum

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
)

// Of returns the digest of versions by package name, or "" if there are none. Agents and servers of all releases must agree on it.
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
