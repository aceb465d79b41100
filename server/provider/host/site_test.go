package host

import (
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

func TestCompleteValidatesSiteAndSetsDefaults(t *testing.T) {
	for name, s := range map[string]Site{
		"no cluster": {DataDir: "/x"}, "bad cluster": {ClusterID: "A b", DataDir: "/x"}, "no directory": {ClusterID: "c"},
		"bad directory": {ClusterID: "c", DataDir: "/a\nb"}, "bad name": {ClusterID: "c", Name: "a_b", DataDir: "/x"},
	} {
		if err := s.Complete(); !errs.Is(err, errs.Invalid) {
			t.Errorf("%s: Complete() = %v, want an Invalid error", name, err)
		}
	}
	s := Site{ClusterID: "c-1", DataDir: "data"}
	if err := s.Complete(); err != nil || !filepath.IsAbs(s.DataDir) || s.Archive.CacheDir == "" || s.Logger == nil {
		t.Errorf("Complete gave %+v, %v; want an absolute DataDir, a default CacheDir and a default Logger", s, err)
	}
}
