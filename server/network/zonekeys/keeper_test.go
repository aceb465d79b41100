package zonekeys

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/internal/errs"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Once DNSSEC is enabled, the forward zone and each reverse zone get one active key.
func TestFirstKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		stop := w.startKeeper()
		time.Sleep(time.Minute)
		if n := len(w.keys(domain, state.KeyActive)); n != 0 {
			t.Fatalf("%d keys of a zone that is not signed", n)
		}
		w.setDNSSEC("presigned")
		time.Sleep(2 * minInterval)
		w.requireOneKey(domain, state.KeyActive)
		first := w.requireOneKey(reverse, state.KeyActive)
		// A further network has a further reverse zone.
		w.apply(network("second", "10.0.1.0/24"))
		time.Sleep(2 * minInterval)
		w.requireOneKey("1.0.10.in-addr.arpa", state.KeyActive)
		if got := w.requireOneKey(reverse, state.KeyActive); got != first {
			t.Error("the first reverse zone has another key")
		}
		stop()
	})
}

// Over two weeks, a zone's signing time is never older than its mode allows, and is not refreshed more often than necessary.
func TestSigningTimes(t *testing.T) {
	for mode, maxAge := range map[string]time.Duration{"presigned": dnssec.Tick, "online": dnssec.Interval} {
		t.Run(mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				w.setDNSSEC(mode)
				stop := w.startKeeper()
				time.Sleep(2 * minInterval)
				before := w.store.Read().Version().GetIndex()
				for range 14 * 24 * 4 {
					time.Sleep(15 * time.Minute)
					if age := w.signatureAge(domain); age > maxAge+2*minInterval {
						t.Fatalf("signed %s ago", age)
					}
				}
				// Two zones.
				if n := w.store.Read().Version().GetIndex() - before; n > 2*uint64(14*24*time.Hour/maxAge)+2 {
					t.Errorf("%d commands, want one for each zone and interval", n)
				}
				stop()
			})
		})
	}
}

// The signing time follows the clock when it is set back by 30 days, and when it is corrected.
func TestClockSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.setDNSSEC("presigned")
		offset := time.Duration(0)
		w.keeper.cfg.Now = func() time.Time { return time.Now().Add(offset) }
		ctx := t.Context()
		step := func() {
			p := planOf(w.store.Read(), w.keeper.cfg.Now(), map[string]time.Time{})
			if err := w.keeper.execute(ctx, p, w.keeper.cfg.Now()); err != nil {
				t.Fatal(err)
			}
		}
		step()
		offset = -30 * 24 * time.Hour
		step()
		if age := w.signatureAge(domain); age < 29*24*time.Hour {
			t.Errorf("signed %s ago: signatures from the future are not valid yet", age)
		}
		offset = 0
		step()
		if age := w.signatureAge(domain); age > time.Hour {
			t.Errorf("signed %s ago, want at most an hour", age)
		}
	})
}

// Safeguard: A zone's new key is not activated before resolvers can know it, and the old one stays until their caches expire.
func TestRollover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		if _, err := w.keeper.Roll(w.store.Read(), domain); !errs.Is(err, errs.NotFound) {
			t.Fatalf("roll of an unsigned zone: %v, want NotFound", err)
		}
		w.setDNSSEC("presigned")
		if _, err := w.keeper.Roll(w.store.Read(), domain); !errs.Is(err, errs.Unavailable) {
			t.Fatalf("roll before the first key: %v, want Unavailable", err)
		}
		stop := w.startKeeper()
		time.Sleep(2 * minInterval)
		old := w.requireOneKey(domain, state.KeyActive)
		roll := func() error {
			command, err := w.keeper.Roll(w.store.Read(), "Provisionr.Internal.")
			if err != nil {
				return err
			}
			return w.put(t.Context(), command)
		}
		if err := roll(); err != nil {
			t.Fatal(err)
		}
		if err := roll(); !errs.Is(err, errs.Conflict) {
			t.Fatalf("a second published key: %v, want Conflict", err)
		}
		young := w.requireOneKey(domain, state.KeyPublished)
		activate := func() error {
			command, err := w.keeper.Activate(t.Context(), w.store.Read(), domain, young.GetTag())
			if err != nil {
				return err
			}
			return w.put(t.Context(), command)
		}
		ready := dnssec.Timing{TTL: 300 * time.Second}.Publish()
		if err := activate(); !errs.Is(err, errs.Conflict) {
			t.Fatalf("a key that no resolver knows: %v, want Conflict", err)
		}
		if next := w.nextStepOf(young.GetTag()); !strings.Contains(next, "not before") {
			t.Errorf("next: %s, want the earliest time of activation", next)
		}
		time.Sleep(ready)
		if next := w.nextStepOf(young.GetTag()); !strings.HasPrefix(next, "when the parent zone has its DS record: provisionr dns activate "+domain) {
			t.Errorf("next: %s, want the command that activates the key", next)
		}
		for range 2 { // the second changes nothing
			if err := activate(); err != nil {
				t.Fatal(err)
			}
		}
		if got := w.requireOneKey(domain, state.KeyActive); got.GetTag() != young.GetTag() || time.Since(got.GetSigned().AsTime()) > time.Second {
			t.Errorf("active key %v, want the new key with a current signing time", got)
		}
		if _, err := w.keeper.Activate(t.Context(), w.store.Read(), domain, old.GetTag()); !errs.Is(err, errs.Conflict) {
			t.Errorf("the retired key again: %v, want Conflict", err)
		}
		if next := w.nextStepOf(old.GetTag()); !strings.HasPrefix(next, "remove its DS record from the parent zone; it is removed after") {
			t.Errorf("next: %s, want advice to remove the DS record", next)
		}
		time.Sleep(dnssec.Timing{TTL: 300 * time.Second, DS: parentTTL}.Retire() - time.Minute)
		w.requireOneKey(domain, state.KeyRetired)
		time.Sleep(time.Minute + maxInterval)
		if got := w.states(domain); got != "active" {
			t.Errorf("keys %s, want only the active key", got)
		}
		stop()
	})
}

func (w *testCluster) nextStepOf(tag uint32) string {
	for _, k := range w.keeper.List(w.store.Read(), domain) {
		if k.GetTag() == tag {
			return k.GetNext()
		}
	}
	return ""
}

// A zone keeps its key if signing is turned off and on again within two days. After that, the key is removed.
func TestUnsignedZones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.setDNSSEC("presigned")
		stop := w.startKeeper()
		time.Sleep(2 * minInterval)
		first := w.requireOneKey(domain, state.KeyActive).GetTag()
		w.setDNSSEC("off")
		time.Sleep(grace - time.Hour)
		if next := w.nextStepOf(first); !strings.Contains(next, "not signed any more") {
			t.Errorf("next: %s", next)
		}
		w.setDNSSEC("presigned")
		time.Sleep(2 * grace)
		if got := w.requireOneKey(domain, state.KeyActive).GetTag(); got != first {
			t.Errorf("key %d is gone", first)
		}
		w.setDNSSEC("off")
		time.Sleep(grace + maxInterval)
		if got := w.states(domain) + w.states(reverse); got != "" {
			t.Errorf("keys %s, want none", got)
		}
		stop()
	})
}

func TestKeepRetriesFailedCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.setDNSSEC("online")
		failing := 3
		w.keeper.cfg.Put = func(ctx context.Context, c *raftlogv1.Command) error {
			if failing--; failing >= 0 {
				return errs.New(errs.Unavailable, "no leader")
			}
			return w.put(ctx, c)
		}
		stop := w.startKeeper()
		time.Sleep(5 * retryDelay)
		w.requireOneKey(domain, state.KeyActive)
		stop()
		if !strings.Contains(w.log.String(), "no leader") {
			t.Errorf("log: %s, want the error", w.log.String())
		}
	})
}

func TestListTellsNothingPrivate(t *testing.T) {
	w := newTestCluster(t)
	w.setDNSSEC("presigned")
	if err := w.keeper.execute(t.Context(), planOf(w.store.Read(), time.Now(), map[string]time.Time{}), time.Now()); err != nil {
		t.Fatal(err)
	}
	all, one := w.keeper.List(w.store.Read(), ""), w.keeper.List(w.store.Read(), "Provisionr.Internal.")
	if len(all) != 2 || len(one) != 1 {
		t.Fatalf("%d keys, %d of the zone, want 2 and 1", len(all), len(one))
	}
	k := one[0]
	if !strings.HasPrefix(k.GetDs(), domain+". IN DS ") || !strings.HasPrefix(k.GetDnskey(), domain+". IN DNSKEY 257 3 13 ") || k.GetNext() != "signs" {
		t.Errorf("key %v, want an active key with DS and DNSKEY records", k)
	}
}

// execute runs the commands for existing keys before it creates first keys. It continues after a failure, but stops when ctx ends.
func TestExecuteContinuesAfterFailures(t *testing.T) {
	w := newTestCluster(t)
	ctx, cancel := context.WithCancel(t.Context())
	var got []string
	w.keeper.cfg.Put = func(_ context.Context, c *raftlogv1.Command) error {
		what := "first"
		if c.GetRemoveZoneKey() != nil {
			what = c.GetRemoveZoneKey().GetName()
		}
		if got = append(got, what); len(got) == 5 {
			cancel()
		}
		if what == "b" {
			return errs.New(errs.Conflict, "raced")
		}
		return errs.New(errs.Unavailable, "no %s", what)
	}
	remove := func(name string) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_RemoveZoneKey{RemoveZoneKey: &raftlogv1.RemoveZoneKey{Name: name}}}
	}
	p := plan{needFirstKey: []string{domain}, commands: []*raftlogv1.Command{remove("a"), remove("b")}}
	err := w.keeper.execute(ctx, p, time.Now())
	if strings.Join(got, " ") != "a b first" || err == nil || !strings.Contains(err.Error(), "no a") || !strings.Contains(err.Error(), "no first") {
		t.Errorf("done %q: %v, want all three attempts and both failures", got, err)
	}
	if err := w.keeper.execute(ctx, p, time.Now()); err != context.Canceled || len(got) != 5 {
		t.Errorf("done %q: %v, want five attempts in all and context.Canceled", got, err)
	}
}
