package attention

import (
	"testing"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestUnfinishedUpgradeIsAConcernOnceAllServersRunTheNewVersion(t *testing.T) {
	upgraded := version.Current.Version + "+0a1b2c3d"
	for name, c := range map[string]struct {
		level  uint32
		second string
		want   int
	}{
		"one server is old": {version.Previous.Level, version.Previous.Version, 0},
		"all are new":       {version.Previous.Level, upgraded, 1},
		"finished":          {version.Current.Level, upgraded, 0},
	} {
		members := []*provisionrv1.MemberStatus{{Member: &provisionrv1.Member{Version: upgraded}}, {Member: &provisionrv1.Member{Version: c.second}}}
		if got := upgradeConcerns(&provisionrv1.Cluster{FeatureLevel: c.level}, members); len(got) != c.want {
			t.Errorf("%s: got %v, want %d concerns", name, got, c.want)
		}
	}
}
