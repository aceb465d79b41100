package fsm

import (
	"fmt"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// withProviders returns a cluster at the given feature level with the providers a, b, c and d.
func withProviders(t *testing.T, level uint32) *fixture {
	w, first := newFixture(t), initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = level
	w.mustApply(first)
	for i, name := range []string{"a", "b", "c", "d"} {
		n := network(name, fmt.Sprintf("10.%d.0.0/24", i))
		n.GetNetwork().Spec.Provider = name
		w.mustApply(put(n, state.ObjectOf(&provisionrv1.Provider{
			Metadata: &provisionrv1.Metadata{Name: name},
			Spec:     &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{Owner: name}}},
		})))
	}
	return w
}

// spreadOver applies a pool with one provider for each letter, and returns the provider of each slot in order. For example, "ab" with
// size 4 gives "abab" for a new pool.
func (w *fixture) spreadOver(providers string, size uint32) (layout string) {
	o := pool("zk", size)
	o.GetPool().Spec.Providers = strings.Split(providers, "")
	w.mustApply(put(o))
	stored := w.store.Read().Pool("zk")
	for number := range state.FinalNumbers(stored) {
		layout += state.ProviderFor(stored, number)
	}
	return layout
}

// When a pool's list of providers changes from one value to another, its machines stay where they are unless their provider was removed
// or a new provider needs its share. before and after have one letter per machine, so their lengths are the pool's sizes.
func TestSpreadMovesAsFewSlotsAsPossible(t *testing.T) {
	for _, c := range []struct{ name, from, to, before, after string }{
		{"added", "ab", "abc", "ababab", "abcbac"},
		{"added first", "ab", "cab", "ababab", "cbacab"},
		{"added without a surplus", "ab", "cab", "ab", "ab"},
		{"added while growing", "ab", "abc", "abab", "ababcc"},
		{"added while shrinking", "ab", "abc", "ababab", "abc"},
		{"removed", "abc", "ac", "abcabc", "accaac"},
		{"exchanged", "abc", "acd", "abcabc", "adcadc"},
		{"reordered", "abc", "cab", "abcab", "abcab"},
	} {
		w := withProviders(t, Level)
		before, after := w.spreadOver(c.from, uint32(len(c.before))), w.spreadOver(c.to, uint32(len(c.after)))
		if before != c.before || after != c.after {
			t.Errorf("%s: %s became %s, want %s and %s", c.name, before, after, c.before, c.after)
		}
	}
}

func TestSpreadStaysEvenWhenThePoolGrows(t *testing.T) {
	w := withProviders(t, Level)
	w.spreadOver("ab", 2)
	w.spreadOver("cab", 2)
	if got := w.spreadOver("cab", 6); got != "abccab" {
		t.Errorf("layout = %s, want abccab", got)
	}
}

func TestWithdrawnProviderChangeRestoresTheSlots(t *testing.T) {
	w := withProviders(t, Level)
	want := w.spreadOver("abc", 6)
	w.finishRollout()
	w.spreadOver("cd", 6)
	if got := w.spreadOver("abc", 6); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Safeguard: An upgrade moves no slot of a pool that an earlier release has spread.
func TestUpgradeKeepsTheSpread(t *testing.T) {
	// Earlier releases always assigned slots round-robin.
	w := withProviders(t, uint32(replay.SlotsGoRoundRobin)-1)
	w.spreadOver("ab", 6)
	before := w.spreadOver("abc", 6)
	w.mustApply(raiseTo(Level))
	if after := w.spreadOver("abc", 7); before != "abcabc" || after != "abcabca" {
		t.Errorf("%s became %s, want abcabc and abcabca", before, after)
	}
}
