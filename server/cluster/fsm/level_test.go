package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"

	"github.com/provisionr/provisionr/internal/version"
	"github.com/provisionr/provisionr/server/state/replay"
)

func TestTableOfReleasesHasThisLevel(t *testing.T) {
	if version.Current.Level != Level {
		t.Errorf("internal/version/releases.txt ends with level %d, want %d", version.Current.Level, Level)
	}
}

// TestBaseLevelReplay checks that a log at the base feature level gives exactly the same state as in version 0.1.0. want is the hash of
// that version's snapshot.
func TestBaseLevelReplay(t *testing.T) {
	const want = "900182ba09dd97f194ce1a53e17b81e8690e5627d184ee4eaedd423f4954ab43"
	w := newFixture(t)
	first := initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = replay.BaseLevel
	w.mustApply(first)
	w.mustApply(put(pool("web", 3, "www"), pool("db", 1)))
	for i, id := range []string{"m-1", "m-2", "m-3"} {
		w.addReadyMachine(id, "web", uint32(i+1))
	}
	w.mustApply(bind("m-1", 1, "k1"))
	w.apply(bind("m-1", 1, "k2"))
	w.mustApply(put(unmanagedNetwork("far", "10.99.0.0/24")))
	p := pool("far", 2)
	p.GetPool().Spec.Network = "far"
	w.mustApply(put(p))
	w.addReadyMachine("m-f", "far", 1)
	for _, address := range []string{"10.99.0.7", "10.99.0.8", "10.99.0.8", "10.98.0.1"} {
		c := toPhase("m-f", ready, ready)
		c.GetSetPhase().Address = address
		w.mustApply(c)
	}
	w.apply(put(unmanagedNetwork("far", "10.99.1.0/24")), put(unmanagedNetwork("farther", "")), put(network("far", "10.99.0.0/24")))
	w.terminate("m-2", ready)
	w.mustApply(create("m-4", "web", 2, 1))
	w.mustApply(scale("web", 2))
	w.terminate("m-3", ready)
	w.mustApply(remove("machines", "web-1"))
	w.mustApply(remove("pools", "far"))
	w.terminate("m-f", ready)
	w.mustApply(put(zone("other", "example.org", "a", "b")))
	sum := sha256.Sum256(w.snapshot())
	if got := hex.EncodeToString(sum[:]); got != want {
		t.Errorf("snapshot hash = %s, want %s", got, want)
	}
}
