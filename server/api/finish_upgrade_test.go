package api

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// finishUpgradeWith tries to finish the upgrade of a cluster that holds the previous release's level, and whose second server runs
// the given version. It returns the level afterwards.
func finishUpgradeWith(t *testing.T, secondVersion string) (uint32, error) {
	c := newCluster(t)
	c.addMember("b")
	tx := c.store.Begin()
	record := proto.CloneOf(tx.Cluster())
	record.FeatureLevel = version.Previous.Level
	tx.PutCluster(record)
	for name, runs := range map[string]string{"a": "v0", "b": secondVersion} {
		m := proto.CloneOf(tx.Member(name))
		m.Version, m.FeatureLevel = runs, version.Previous.Level
		tx.Put(m)
	}
	c.must(tx.Commit())
	c.store.Publish()
	_, err := provisionrv1.NewClusterServiceClient(c.dialAs(admin)).FinishUpgrade(t.Context(), &provisionrv1.FinishUpgradeRequest{})
	return c.store.Read().FeatureLevel(), errs.FromRPC(err)
}

func TestFinishUpgradeRaisesTheHeldLevel(t *testing.T) {
	if level, err := finishUpgradeWith(t, "v0"); err != nil || level != version.Current.Level {
		t.Errorf("level %d, error %v; want level %d", level, err, version.Current.Level)
	}
}

// Safeguard: An upgrade is not finished while a server runs a version that could not follow.
func TestFinishUpgradeWaitsForEveryServer(t *testing.T) {
	if level, err := finishUpgradeWith(t, version.Previous.Version); !errs.Is(err, errs.Conflict) || level != version.Previous.Level {
		t.Errorf("level %d, error %v; want a conflict at level %d", level, err, version.Previous.Level)
	}
}
