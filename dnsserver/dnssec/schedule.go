package dnssec

import (
	"hash/fnv"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// These constants set the lifetime and renewal of signatures in presigned zones.
//
// A [Signer] does not read the clock. It uses the signing time in [Config.Signed], which all servers must share through replicated
// state. If the caller advances that time every [Tick], a signature is replaced while it has at least Lifetime - Interval (10 days)
// left. That is longer than the SOA's expire time, after which a disconnected secondary stops answering. If the caller advances it only
// every [Interval], Lifetime - 2*Interval (6 days) are left.
const (
	// Tick is the resolution of the signing time.
	Tick = time.Hour
	// Lifetime is how long a signature is valid, counted from the tick at which its name was due for signing.
	Lifetime = 14 * 24 * time.Hour
	// Interval is how often each signature is renewed, provided that the signing time advances.
	Interval = ticksPerInterval * Tick
	// Backdating is how long before the signing time a signature becomes valid. It allows for resolvers whose clocks are behind.
	Backdating = time.Hour

	ticksPerInterval = 96
)

func tickOf(t time.Time) int64 { return t.Unix() / int64(Tick/time.Second) }

// schedule spreads the renewal of signatures evenly over [Interval]. Each name hashes to one of its 96 ticks: a name that hashes to 5
// is signed again at ticks 101, 197, 293 and so on.
type schedule struct {
	tick int64 // the signing time in ticks since the Unix epoch; at least ticksPerInterval
}

// lastDueTick returns the most recent tick, up to and including s.tick, at which the name's signatures were due.
func (s schedule) lastDueTick(owner string) int64 {
	h := fnv.New32a()
	name, _ := zone.AppendName(nil, owner) // The names of a zone are valid.
	_, _ = h.Write(name)                   // Hashes never fail.
	offset := int64(h.Sum32() % ticksPerInterval)
	return s.tick - (s.tick-offset)%ticksPerInterval
}

// validityFor returns the validity of a name's signatures.
func (s schedule) validityFor(owner string) validity { return validityAt(s.lastDueTick(owner)) }

// currentValidity returns the validity period of signatures that are renewed at every tick.
func (s schedule) currentValidity() validity { return validityAt(s.tick) }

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
