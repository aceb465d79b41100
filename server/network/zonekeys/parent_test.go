package zonekeys

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// parentZone has DS records with a TTL of one day.
type parentZone struct {
	mu   sync.Mutex
	keys []*provisionrv1.ZoneKey
	err  error
}

func (p *parentZone) set(err error, keys ...*provisionrv1.ZoneKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys, p.err = keys, err
}

func (p *parentZone) ask(_ context.Context, origin string) (d dnssec.Delegation, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, row := range p.keys {
		if key, _ := dnssec.Public(row.GetOrigin(), row.GetPublicKey()); row.GetOrigin() == origin {
			d.TTL, d.DS = 24*time.Hour, append(d.DS, key.DS().Data)
		}
	}
	return d, p.err
}

// delegated returns a cluster whose signed zone has a DS record in its parent.
func delegated(t *testing.T) (*testCluster, *parentZone) {
	w, parent := newTestCluster(t), &parentZone{}
	w.keeper.cfg.AskParent = parent.ask
	w.setDNSSEC("online")
	t.Cleanup(w.startKeeper())
	time.Sleep(2 * minInterval)
	parent.set(nil, w.requireOneKey(domain, state.KeyActive))
	return w, parent
}

// Safeguard: A key is neither retired nor removed while the parent zone names no other key, or cannot be asked.
func TestRolloverWaitsForTheParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, parent := delegated(t)
		roll, _ := w.keeper.Roll(w.store.Read(), domain)
		w.mustCommit(roll)
		time.Sleep(2 * time.Hour)
		old, young := w.requireOneKey(domain, state.KeyActive), w.requireOneKey(domain, state.KeyPublished)
		if _, err := w.keeper.Activate(t.Context(), w.store.Read(), domain, young.GetTag()); !errs.Is(err, errs.Conflict) {
			t.Fatalf("without the new DS record: %v, want Conflict", err)
		}
		parent.set(errors.New("timeout"))
		if _, err := w.keeper.Activate(t.Context(), w.store.Read(), domain, young.GetTag()); !errs.Is(err, errs.Unavailable) {
			t.Fatalf("without an answer: %v, want Unavailable", err)
		}
		parent.set(nil, old, young)
		activation, err := w.keeper.Activate(t.Context(), w.store.Read(), domain, young.GetTag())
		if err != nil {
			t.Fatal(err)
		}
		w.mustCommit(activation)

		parent.set(nil, old)
		time.Sleep(3 * parentTTL)
		w.requireOneKey(domain, state.KeyRetired)
		parent.set(nil, young)
		time.Sleep(2 * maxInterval)
		if got := w.states(domain); got != "active" {
			t.Errorf("keys %s, want only the active key", got)
		}
	})
}

// A DS record counts as cached while the parent has it or does not answer, and for its TTL afterwards.
func TestDSRecordIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, parent := delegated(t)
		go w.keeper.WatchParents(t.Context())
		cachedAfter := func(d time.Duration) bool {
			time.Sleep(d)
			return time.Now().Before(w.store.Read().DSUntil(domain))
		}
		key := w.requireOneKey(domain, state.KeyActive)
		got := []bool{cachedAfter(72 * time.Hour)}
		parent.set(errors.New("timeout"))
		got = append(got, cachedAfter(72*time.Hour))
		parent.set(nil, key)
		time.Sleep(time.Hour)
		parent.set(nil)
		got = append(got, cachedAfter(24*time.Hour), cachedAfter(2*dsMargin))
		if fmt.Sprint(got) != "[true true true false]" {
			t.Errorf("cached with a record, without an answer, a TTL after its removal, and later: %v", got)
		}
		if until := w.store.Read().DSUntil(reverse); time.Now().Before(until) {
			t.Errorf("a zone without a DS record is bound until %s", until)
		}
	})
}
