package spec

import (
	"fmt"
	"testing"
)

// A flat apt repository has a directory, ending in a slash, in place of a suite, and no components.
func TestFlatRepositories(t *testing.T) {
	const manifest = `{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web}, spec: {size: 1, os: {distribution: debian, release: "12"},
  repositories: [{name: lab, uris: ["http://lab.example:8099/"], signedByUrl: "http://lab.example/key", signedBySha256: "%064d", suites: %s}]}}`
	for suites, valid := range map[string]bool{"[./]": true, "[/, ./other/]": true, "[../]": false, "[.]": false, "[./], components: [main]": false} {
		if _, err := Parse("web.yaml", fmt.Appendf(nil, manifest, 0, suites)); (err == nil) != valid {
			t.Errorf("suites %s: error = %v, want valid = %t", suites, err, valid)
		}
	}
}
