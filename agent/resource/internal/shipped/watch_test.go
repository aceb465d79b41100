package shipped

import (
	"crypto/md5"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const libraries = "/usr/lib/jvm/java-17-openjdk-amd64/lib/"

// watchLibraries returns a Watch of a metapackage whose dependency has n empty libraries.
func watchLibraries(t testing.TB, n int) *Watch {
	h, _, _ := hosttest.New(t)
	if err := os.MkdirAll(h.Root+libraries, 0o755); err != nil {
		t.Fatal(err)
	}
	var list, sums strings.Builder
	for i := range n {
		name := fmt.Sprintf("%s%d.so", libraries, i)
		if err := os.WriteFile(h.Root+name, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(&list, name)
		fmt.Fprintf(&sums, "%x  %s\n", md5.Sum(nil), name[1:])
	}
	hosttest.Write(t, h, infoDir+"jdk:amd64.list", list.String())
	hosttest.Write(t, h, infoDir+"jdk:amd64.md5sums", sums.String())
	hosttest.Write(t, h, infoDir+"default-jdk.list", "/.\n")
	hosttest.Write(t, h, "/var/lib/dpkg/status", "Package: default-jdk\nDepends: jdk\n\nPackage: jdk\nArchitecture: amd64\n")
	w := NewWatch(&h, &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "default-jdk"}}})
	w.Save()
	if damage, err := w.Compare(); err != nil || len(damage) > 0 {
		t.Fatalf("Compare = %v, %v, want no damage", damage, err)
	}
	return w
}

// One comparison samples about maxChecks files, so with one file more, a removed library must be found within two comparisons.
func TestLargePackageIsFullyCheckedInTwoRounds(t *testing.T) {
	w := watchLibraries(t, maxChecks+1)
	for i := range 2 {
		if err := w.host.Remove(fmt.Sprintf("%s%d.so", libraries, i)); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Compare(); err != nil {
			t.Fatal(err)
		}
		if damage, err := w.Compare(); err != nil || len(damage) != i+1 {
			t.Errorf("after %d removals: %v, %v, want one damaged file per removal", i+1, damage, err)
		}
	}
}

func TestSettingsAndDataAreNoCode(t *testing.T) {
	for name, want := range map[string]bool{
		"/usr/bin/app": true, "/lib/libz.so.1.2": true, "/usr/share/libapp/version.pl": true, libraries + "modules": true,
		"/usr/share/nginx/html/index.html": false, "/opt/app/conf/env.sh": false, "/opt/app/rows": false, "/var/www/index.php": false,
	} {
		if got := isCode(name, syscall.S_IFREG|0o644); got != want {
			t.Errorf("isCode(%s) = %v, want %v", name, got, want)
		}
	}
}

// BenchmarkIdle compares about as many files as a JDK has, and as a very large Python package has.
func BenchmarkIdle(b *testing.B) {
	for _, n := range []int{500, 15000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w := watchLibraries(b, n)
			for b.Loop() {
				if _, err := w.Compare(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
