package dnssec

import (
	"cmp"
	"fmt"
	"time"
)

// State is a key's stage in a rollover: first published, so that resolvers learn it before it signs; then active; then retired,
// while its signatures may still be cached. The first key of a zone is active immediately.
type State uint8

const (
	// Published is the state of a new key. It is in the DNSKEY set and signs that set, but does not sign ordinary records yet.
	Published State = iota + 1
	// Active is the state of the key that signs the zone. Every zone has exactly one active key.
	Active
	// Retired is the state of a replaced key. It stays in the DNSKEY set and signs that set, but does not sign ordinary records.
	Retired
)

// String returns "published", "active" or "retired".
func (s State) String() string {
	switch s {
	case Published:
		return "published"
	case Active:
		return "active"
	case Retired:
		return "retired"
	}
	return fmt.Sprintf("state(%d)", uint8(s))
}

// ParseState is the inverse of [State.String].
func ParseState(text string) (State, error) {
	for _, s := range []State{Published, Active, Retired} {
		if s.String() == text {
			return s, nil
		}
	}
	return 0, fmt.Errorf("unknown state of a key %q", text)
}

// Timing gives the delays between the steps of a rollover (RFC 7583 section 3.3.1), so that cached data stays valid. The steps are:
//
//  1. Publish the new key. Its DS record can be added to the parent zone immediately, but may replace the old DS record only after
//     [Timing.Publish] has passed.
//  2. Activate the new key and retire the old key. First wait until [Timing.Publish] has passed since step 1, and until the parent has
//     the new DS record.
//  3. Remove the retired key. First wait until [Timing.Retire] has passed since step 2, and until [Timing.DS] has passed since the
//     parent dropped the old DS record.
//
// For example, with a TTL of 5 minutes and the other fields zero, Publish returns 1h5m and Retire returns 25h.
type Timing struct {
	// TTL is the zone's largest TTL.
	TTL time.Duration
	// DS is the TTL of the parent's DS record. Zero means one day, the longest common value.
	DS time.Duration
	// Propagation is how long a change takes to reach every server and secondary. Zero means one hour, far more than the SOA's refresh, to
	// allow for an outage of a secondary.
	Propagation time.Duration
}

func (t Timing) propagation() time.Duration { return cmp.Or(t.Propagation, time.Hour) }

// Publish returns how long resolvers may cache a DNSKEY set that lacks a newly published key. Only after this time may the key become
// active, or its DS record become the only one in the parent zone.
func (t Timing) Publish() time.Duration { return t.TTL + t.propagation() }

// Retire returns how long a retired key must stay in the zone. After this time, caches contain neither its signatures nor a DS set that
// lists only this key. The result assumes that the parent had the new DS record when the key was retired.
func (t Timing) Retire() time.Duration {
	return max(t.TTL, cmp.Or(t.DS, 24*time.Hour)) + t.propagation()
}
