//go:build machine

package backup

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestPathFromADumpKeepsItsSELinuxLabel(t *testing.T) {
	const label = "system_u:object_r:mysqld_db_t:s0"
	for kind, path := range map[string]string{"directory": "data", "file": "data/f"} {
		t.Run(kind, func(t *testing.T) {
			r := newTestMachine(t)
			p := place{Path: r.dir + "/" + path, Work: r.dir + "/work"}
			hosttest.SetLabel(t, p.Path, label)
			r.sh("install -D data/f " + p.fetched(dumpName) + "; mv " + path + " " + p.aside())
			r.Load = "cat >$D/data/f"
			r.must(r.loadPaths(t.Context(), &journal{Places: []place{p}}))
			if got := hosttest.Label(p.Path); got != label {
				t.Errorf("the new %s has the label %q, want %q", kind, got, label)
			}
		})
	}
}
