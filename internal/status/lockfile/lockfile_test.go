package lockfile

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestTextListsRequiredPackagesFirst(t *testing.T) {
	file := &provisionrv1.LockedFile{Sha256: []byte{0xab}}
	got := Text(&provisionrv1.PackageLock{Id: "12ef", Architecture: "amd64", Inputs: []string{"package nginx"}, Packages: []*provisionrv1.LockedPackage{
		{Name: "bash", Architecture: "amd64", Version: "5.2"},
		{Name: "nginx", Architecture: "all", Version: "1.22", Required: true, File: file},
		{Name: "libc6", Architecture: "i386", Version: "2.36", Required: true, File: file},
	}})
	const want = `packageLock: "12ef"

# Resolved for
package nginx

# Installed on every machine
libc6:i386 2.36 sha256:ab
nginx 1.22 sha256:ab

# Kept at these versions on the machines that have them
bash 5.2 from-image
`
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestDiffNamesOnlyChangedVersions(t *testing.T) {
	before := []*provisionrv1.LockedPackage{{Name: "same", Version: "1"}, {Name: "old", Version: "1"}, {Name: "fixed", Version: "1"}}
	after := []*provisionrv1.LockedPackage{{Name: "same", Version: "1"}, {Name: "new", Version: "1"}, {Name: "fixed", Version: "2", Security: true}}
	got := Diff(&provisionrv1.PackageLock{Packages: before}, &provisionrv1.PackageLock{Packages: after})
	want := []Change{{Name: "fixed", Before: "1", After: "2", Security: true}, {Name: "new", After: "1"}, {Name: "old", Before: "1"}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestDowngradeIsNoSecurityFix(t *testing.T) {
	lock := func(version string) *provisionrv1.PackageLock {
		return &provisionrv1.PackageLock{Packages: []*provisionrv1.LockedPackage{{Name: "app", Version: version, Security: true}}}
	}
	if got := Diff(lock("1+deb12u10"), lock("1+deb12u9")); len(got) != 1 || got[0].Security {
		t.Errorf("got %v, want one change without the security mark", got)
	}
}
