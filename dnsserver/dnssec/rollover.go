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
	// Published: the key is in the DNSKEY set, which it signs too.
	Published State = iota + 1
	// Active: the key signs the zone. Every zone has exactly one such key.
	Active
	// Retired: the key is still in the DNSKEY set, which it signs too.
	Retired
)

// String returns the state as resources spell it.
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

// ParseState reads what String wrote.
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
//  1. The new key is published. Its DS record joins the old one in the parent zone from then on, or replaces it Publish later.
//  2. The new key becomes active and the old one retired: Publish after the first step, when the parent has the new DS.
//  3. The retired key is removed: Retire after the second step, and DS after the parent has dropped its DS record.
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

// Publish is how long DNSKEY sets without a new key may stay cached. Only then may the key become active, or its DS record be the parent's
// only one.
func (t Timing) Publish() time.Duration { return t.TTL + t.propagation() }

// Retire is how long a retired key must stay, until its signatures and DS sets that list only it have expired from caches. It assumes that
// the parent had the new DS record when the key was retired.
func (t Timing) Retire() time.Duration {
	return max(t.TTL, cmp.Or(t.DS, 24*time.Hour)) + t.propagation()
}
