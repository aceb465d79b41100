package dnssec

import (
	"hash/fnv"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Timing of presigned zones. All servers must use the same signing time, so it is replicated state. If it advances every [Tick], a
// signature has at least Lifetime - Interval (10 days) left when it is replaced. That exceeds the SOA's expire, after which a disconnected
// secondary stops answering. If it advances only every [Interval], Lifetime - 2*Interval (6 days) are left.
const (
	// Tick is the resolution of the signing time.
	Tick = time.Hour
	// Lifetime is how long a signature is valid, counted from the tick at which its name was due for signing.
	Lifetime = 14 * 24 * time.Hour
	// Interval is how often each signature is renewed, provided that the signing time advances.
	Interval = turns * Tick
	// Backdating allows for resolvers whose clocks are behind.
	Backdating = time.Hour

	turns = 96
)

func tickOf(t time.Time) int64 { return t.Unix() / int64(Tick/time.Second) }

// schedule says when each name's signatures are made. The tick is at least turns.
type schedule struct {
	tick int64
}

// turn returns the tick, at most the present one, at which the name's signatures were last due.
func (s schedule) turn(owner string) int64 {
	h := fnv.New32a()
	name, _ := zone.AppendName(nil, owner) // The names of a zone are valid.
	_, _ = h.Write(name)                   // Hashes never fail.
	return s.tick - (s.tick-int64(h.Sum32()%turns))%turns
}

// of returns the validity of a name's signatures.
func (s schedule) of(owner string) validity { return validityAt(s.turn(owner)) }

// now returns the validity period of signatures that are renewed at every tick.
func (s schedule) now() validity { return validityAt(s.tick) }

func validityAt(tick int64) validity {
	at := tick * int64(Tick/time.Second)
	return validity{
		inception:  uint32(at - int64(Backdating/time.Second)),
		expiration: uint32(at + int64(Lifetime/time.Second)),
	}
}

// tick is the inverse of validityAt, for times before 2106.
func (v validity) tick() int64 {
	return (int64(v.inception) + int64(Backdating/time.Second)) / int64(Tick/time.Second)
}
