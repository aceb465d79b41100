package dnssec

import (
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

var (
	// rolloverStates gives the states of {old key, new key} in the four versions of a zone during a rollover. 0 means absent.
	rolloverStates = [][2]State{{Active, 0}, {Active, Published}, {Retired, Active}, {0, Active}}
	// parentSets lists the parent zone's successive DS sets: whether it has a DS record for {old key, new key}.
	parentSets = [][2]bool{{true, false}, {true, true}, {false, true}}
)

// validationTable records which combinations of cached data a resolver can validate. Its indexes are the parent's DS set, the zone version of the
// DNSKEY set, and the zone version of the ordinary records.
type validationTable [3][4][4]bool

// rollover contains the old and the new key, and the four signed versions of the zone with their key states.
type rollover struct {
	keys     [2]*Key
	states   [4][]KeyState
	versions [4]*zone.Zone
}

func newRollover(t *testing.T) (r rollover) {
	r.keys = [2]*Key{generate(t, testOrigin), generate(t, testOrigin)}
	for i, states := range rolloverStates {
		for j, state := range states {
			if state != 0 {
				r.states[i] = append(r.states[i], KeyState{r.keys[j], state})
			}
		}
		r.versions[i] = signAll(t, newSigner(t, testSigned, r.states[i]...), build(t, zone.Presigned, uint32(i+1), sampleRecords(t)...), nil)
	}
	return r
}

// validateAll validates every combination as RFC 4035 section 5 describes.
func (r rollover) validateAll(t *testing.T) (table validationTable) {
	keys, versions := r.keys, r.versions
	for ds, set := range parentSets {
		for keyset := range versions {
			for data := range versions {
				anchored := signers(t, versions[keyset], versions[keyset], testOrigin, zone.Type(dns.TypeDNSKEY))
				signed := signers(t, versions[keyset], versions[data], "web-1."+testOrigin, zone.TypeA)
				for j, k := range keys {
					if set[j] && slices.Contains(anchored, k.Tag()) && len(signed) > 0 {
						table[ds][keyset][data] = true
					}
				}
			}
		}
	}
	return table
}

// signers returns the tags of the keys in the zone keyset that have validly signed a record set in the zone data.
func signers(t *testing.T, keyset, data *zone.Zone, name string, typ zone.Type) (tags []uint16) {
	t.Helper()
	var set []dns.RR
	for r := range data.Records(name) {
		if r.Type == typ {
			set = append(set, toRR(t, r))
		}
	}
	for key := range keyset.Records(testOrigin) {
		for r := range data.Records(name) {
			if key.Type != zone.TypeDNSKEY || r.Type != zone.TypeRRSIG || typeCovered(r.Data) != typ {
				continue
			}
			public := toRR(t, key).(*dns.DNSKEY)
			if toRR(t, r).(*dns.RRSIG).Verify(public, set) == nil {
				tags = append(tags, public.KeyTag())
			}
		}
	}
	return tags
}

// If a rollover observes the delays of Timing, a resolver can validate at every moment, whatever it still has in its cache and even if
// it queried a lagging server.
// Safeguard: A signed zone stays valid for resolvers throughout a key rollover.
func TestRollover(t *testing.T) {
	table := newRollover(t).validateAll(t)
	rapid.Check(t, func(t *rapid.T) {
		seconds := func(name string, low, high int) time.Duration {
			return time.Duration(rapid.IntRange(low, high).Draw(t, name)) * time.Second
		}
		timing := Timing{TTL: seconds("ttl", 1, 100), DS: seconds("ds", 1, 400), Propagation: seconds("propagation", 1, 50)}
		// Draw the times at which the zone changes its keys and the parent changes its DS records.
		publish := 1000 * time.Second
		addNewDS := publish + timing.Publish() + seconds("join", 0, 20)
		activate := addNewDS + seconds("activate", 0, 20)
		dropOldDS := addNewDS
		if rapid.Bool().Draw(t, "joins") {
			dropOldDS = activate + seconds("drop", 0, 300)
		}
		remove := max(activate+timing.Retire(), dropOldDS+timing.DS) + seconds("remove", 0, 20)
		version := func(at time.Duration) int { return stepsPassed(at, publish, activate, remove) }
		parent := func(at time.Duration) int { return stepsPassed(at, addNewDS, dropOldDS) }
		// Draw a time near one of the steps, and the versions that a resolver may have cached at that time.
		steps := []time.Duration{publish, addNewDS, activate, dropOldDS, remove}
		now := rapid.SampledFrom(steps).Draw(t, "step") + seconds("now", -10, 600)
		ago := func(name string, ttl, late time.Duration) time.Duration {
			return now - seconds(name, 0, int((ttl+late)/time.Second)-1)
		}
		ds := parent(ago("ds seen", timing.DS, 0))
		keyset := version(ago("keys seen", timing.TTL, timing.Propagation))
		data := version(ago("data seen", timing.TTL, timing.Propagation))
		if !table[ds][keyset][data] {
			t.Fatalf("at %v a resolver with DS set %v, keys of version %d and data of version %d does not validate", now, parentSets[ds], keyset, data)
		}
	})
}

// stepsPassed returns how many of the ascending moments are not later than at.
func stepsPassed(at time.Duration, moments ...time.Duration) (n int) {
	for n < len(moments) && at >= moments[n] {
		n++
	}
	return n
}

// TestRolloverTooFast shows why the delays are needed: some combinations of cached data do not validate.
func TestRolloverTooFast(t *testing.T) {
	table := newRollover(t).validateAll(t)
	for _, c := range []struct {
		name             string
		ds, keyset, data int
		want             bool
	}{
		{"nothing cached", 1, 2, 2, true},
		{"old signatures after activation", 1, 2, 1, true},
		{"keys from before the new one was published", 1, 0, 2, false},
		{"signatures of a removed key", 2, 3, 1, false},
		{"the parent has only the new key, but it is not known yet", 2, 0, 0, false},
		{"the parent has only a removed key", 0, 3, 3, false},
		{"the parent has only the new key, which is published", 2, 1, 1, true},
		{"the parent has only the old key, which is retired", 0, 2, 2, true},
	} {
		if got := table[c.ds][c.keyset][c.data]; got != c.want {
			t.Errorf("%s: validates %v, want %v", c.name, got, c.want)
		}
	}
}

func TestTiming(t *testing.T) {
	if got := (Timing{TTL: time.Minute}).Publish(); got != time.Hour+time.Minute {
		t.Errorf("Publish() = %v, want 1h1m", got)
	}
	if got := (Timing{TTL: time.Minute}).Retire(); got != 25*time.Hour {
		t.Errorf("Retire() = %v, want 25h", got)
	}
	if got := (Timing{TTL: 48 * time.Hour, DS: time.Hour, Propagation: time.Minute}).Retire(); got != 48*time.Hour+time.Minute {
		t.Errorf("Retire() = %v, want 48h1m", got)
	}
}

func TestState(t *testing.T) {
	for _, s := range []State{Published, Active, Retired} {
		if got, err := ParseState(s.String()); err != nil || got != s {
			t.Errorf("%s is read as %s, %v", s, got, err)
		}
	}
	if _, err := ParseState("state(0)"); err == nil {
		t.Error("ParseState accepted an unknown state")
	}
}

// Every name is due for signing once per interval, however far the signing time advances in one step. No signature in use is close to
// expiry.
func TestSchedule(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		owner := rapid.StringN(1, 20, 60).Draw(t, "owner")
		tick := rapid.Int64Range(ticksPerInterval, 1<<20).Draw(t, "tick")
		step := rapid.Int64Range(1, ticksPerInterval).Draw(t, "step")
		due, next := schedule{tick}.lastDueTick(owner), schedule{tick + step}.lastDueTick(owner)
		withinInterval := tick-ticksPerInterval < due && due <= tick
		oncePerInterval := next == due || next == due+ticksPerInterval
		if !withinInterval || !oncePerInterval {
			t.Fatalf("last due at %d and %d for ticks %d and %d, want once per interval", due, next, tick, tick+step)
		}
		at := time.Unix(tick*int64(Tick/time.Second), 0)
		v := schedule{tick}.validityFor(owner)
		if v.tick() != due || int64(v.inception) > at.Add(-Backdating).Unix() ||
			int64(v.expiration) < at.Add(Lifetime-Interval).Unix() {
			t.Fatalf("valid from %d to %d at %d, want it backdated and far from expiry", v.inception, v.expiration, at.Unix())
		}
	})
}
