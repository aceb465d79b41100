package zonekeys

import (
	"maps"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// parentTTL is the longest TTL that parent zones give DS records.
	parentTTL = 48 * time.Hour
	// grace is how long a zone keeps its keys after signing is turned off, so that turning it on again matches the parent's DS record.
	grace = 48 * time.Hour
	// unknownTTL, the largest possible TTL, is assumed for a zone that is no longer signed.
	unknownTTL = 24 * time.Hour
)

// plan lists the maintenance of DNSSEC keys that is due. next is the time at which more will be due, or zero if nothing is scheduled.
type plan struct {
	// needFirstKey lists the signed origins that have no active key.
	needFirstKey []string
	// expired lists the retired keys that no cache needs any more.
	expired  []*provisionrv1.ZoneKey
	commands []*raftlogv1.Command
	next     time.Time
}

// planOf decides which keys to create, refresh and remove. It updates unsigned, which records since when each origin that has keys has not
// been signed.
func planOf(s *state.Snapshot, now time.Time, unsigned map[string]time.Time) (p plan) {
	signed := map[string]dnszone.SignedZone{}
	for _, z := range dnszone.Signed(s) {
		signed[z.Origin] = z
		delete(unsigned, z.Origin)
		if s.ActiveZoneKey(z.Origin) == nil {
			p.needFirstKey = append(p.needFirstKey, z.Origin)
		}
	}
	hasKeys := map[string]bool{}
	for k := range s.ZoneKeys() {
		hasKeys[k.GetOrigin()] = true
		z, ok := signed[k.GetOrigin()]
		if !ok {
			p.removeAfterGrace(k, now, unsigned)
			continue
		}
		switch k.GetState() {
		case state.KeyActive:
			p.refreshSigningTime(k, z.Mode, now)
		case state.KeyRetired:
			if p.due(removableAt(k, z.TTL), now) {
				p.expired = append(p.expired, k)
			}
		}
	}
	maps.DeleteFunc(unsigned, func(origin string, _ time.Time) bool { return !hasKeys[origin] })
	return p
}

// removableAt returns when a retired key is no longer needed.
func removableAt(k *provisionrv1.ZoneKey, ttl time.Duration) time.Time {
	return k.GetSince().AsTime().Add(dnssec.Timing{TTL: ttl, DS: parentTTL}.Retire())
}

// refreshSigningTime advances the signing time that is stored with a zone's active key, if that is due. Servers derive the validity of
// signatures from that time instead of their clocks, so that they all produce the same signatures. A zone that is signed at query time
// (online) is refreshed less often, because its time only has to stay recent enough for a switch to presigning.
func (p *plan) refreshSigningTime(k *provisionrv1.ZoneKey, mode zone.Signing, now time.Time) {
	signed := k.GetSigned().AsTime()
	step := dnssec.Tick
	if mode == zone.Online {
		step = dnssec.Interval
	}
	// A signing time in the future means that the clock was set back.
	if due := signed.Truncate(dnssec.Tick).Add(step); now.Before(due) && signed.Before(now.Add(dnssec.Tick)) {
		p.next = times.Earliest(p.next, due)
		return
	}
	updated := proto.CloneOf(k)
	updated.Signed = timestamppb.New(now)
	p.commands = append(p.commands, put(updated))
}

func (p *plan) removeAfterGrace(k *provisionrv1.ZoneKey, now time.Time, unsigned map[string]time.Time) {
	since, seen := unsigned[k.GetOrigin()]
	if !seen {
		since = now
		unsigned[k.GetOrigin()] = now
	}
	if p.due(since.Add(grace), now) {
		p.commands = append(p.commands, removal(k))
	}
}

// due reports whether a time has come, and otherwise schedules the next plan for it.
func (p *plan) due(at, now time.Time) bool {
	if now.Before(at) {
		p.next = times.Earliest(p.next, at)
	}
	return !now.Before(at)
}

func removal(k *provisionrv1.ZoneKey) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RemoveZoneKey{RemoveZoneKey: &raftlogv1.RemoveZoneKey{Name: k.GetMetadata().GetName()}}}
}
