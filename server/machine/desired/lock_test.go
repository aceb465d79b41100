package desired_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/machine/implied"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
)

// A package lock pins a pool's package versions, including those of implied packages, which the manifest needs but does not list (such
// as sudo for an administrator). state.LockInputs derives them from the spec, and implied.Packages from the compiled settings. The two
// must agree.
func TestLockInputsHaveTheImpliedPackages(t *testing.T) {
	data, err := os.ReadFile("../../../internal/manifest/spec/testdata/full.yaml")
	if err != nil {
		t.Fatal(err)
	}
	objects, err := spec.Parse("full.yaml", data)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range objects {
		p := o.GetPool()
		if p == nil {
			continue
		}
		p.Spec.Packages = nil // Leave only the implied packages.
		component, err := desired.PoolComponent(state.New().Read(), p)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, line := range state.LockInputs(p.Spec) {
			if name, ok := strings.CutPrefix(line, "package "); ok {
				got = append(got, name)
			}
		}
		if want := implied.Packages(nil, component); !slices.Equal(got, want) {
			t.Errorf("pool %s: the inputs have %v, want %v", spec.Name(o), got, want)
		}
	}
}

func TestLockInputsHaveNoCredentials(t *testing.T) {
	pool := &provisionrv1.PoolSpec{Repositories: []*provisionrv1.Repository{{Uris: []string{"https://ann:hidden@example.org/apt?hidden"}}}}
	if got := strings.Join(state.LockInputs(pool), "; "); !strings.Contains(got, " uris=https://example.org/apt ") {
		t.Errorf("got %s, want the URI without its user and query", got)
	}
}
