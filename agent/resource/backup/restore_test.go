//go:build machine

package backup

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestDirectoryForADumpKeepsItsSELinuxLabel(t *testing.T) {
	const label = "system_u:object_r:mysqld_db_t:s0"
	r := newTestMachine(t)
	p := place{Path: r.dir + "/data", Work: r.dir + "/work"}
	hosttest.SetLabel(t, p.Path, label)
	r.sh("install -D data/f " + p.fetched(dumpName) + "; mv data " + p.aside())
	r.Load = "cat >$D/data/f"
	r.must(r.loadPaths(t.Context(), &journal{Places: []place{p}}))
	if got := hosttest.Label(p.Path); got != label {
		t.Errorf("the new directory has the label %q, want %q", got, label)
	}
}

func TestFileFromADumpKeepsItsSELinuxLabel(t *testing.T) {
	const label = "system_u:object_r:redis_var_lib_t:s0"
	r := newTestMachine(t)
	p := place{Path: r.dir + "/data/f", Work: r.dir + "/work"}
	hosttest.SetLabel(t, p.Path, label)
	r.sh("install -D data/f " + p.fetched(dumpName) + "; mv data/f " + p.aside())
	r.Load = "cat >$D/data/f"
	r.must(r.loadPaths(t.Context(), &journal{Places: []place{p}}))
	if got := hosttest.Label(p.Path); got != label {
		t.Errorf("the new file has the label %q, want %q", got, label)
	}
}
