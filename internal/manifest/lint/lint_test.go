package lint_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/manifest/lint"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestPool(t *testing.T) {
	got := lint.Pool(&provisionrv1.PoolSpec{
		Timezone:  "Europe/Berln",
		Downloads: []*provisionrv1.Download{{Path: "/a", Urls: []string{"http:///a", "http://a:65536/", "http://[::1]:65535/", "https://a"}}},
	})
	want := []string{
		"time zone Europe/Berln is unknown, and fails on machines that lack it: write a name such as Europe/Berlin",
		"a URL of download /a cannot work: it has no host",
		"a URL of download /a cannot work: its port must be 1 to 65535",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestOnlyAnInstalledEngineIsWarnedOf(t *testing.T) {
	for absent, want := range map[bool]int{false: 1, true: 0} {
		got := lint.InContainer(&provisionrv1.PoolSpec{Packages: []*provisionrv1.Package{{Name: "git"}, {Name: "docker.io", Absent: absent}}})
		if len(got) != want {
			t.Errorf("absent: %v: got %q, want %d warnings", absent, got, want)
		}
	}
}
