//go:build simulation

package simulation

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"strings"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/dnsserver/zone"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
)

// providers names the two simulated clouds between which pools move. Each has a network of the same name. All pools start at the first.
var providers = []string{"cloud", "abroad"}

// quorumSpec contains the extra settings of quorumPool, whose members must be replaced one at a time. leaveWithin is longer than any
// fault, so a replacement never takes over before the old member has confirmed that it stopped.
const quorumSpec = `
  services: [{name: member}]
  rollout: {membersAtOnce: 1, leaveWithin: 2h}
`

// move sends a pool to the other provider or undoes its last move, whether or not that has ended.
func (w *simulation) move(random *rand.Rand) {
	if random.IntN(4) == 0 {
		w.counts["undos"]++
		_ = w.call("undo "+quorumPool, func(ctx context.Context, api *grpc.ClientConn, id string) error {
			_, err := provisionrv1.NewRolloutServiceClient(api).UndoRollout(ctx, &provisionrv1.UndoRolloutRequest{Pool: quorumPool, RequestId: id})
			return err
		})
		return
	}
	name := []string{busyPool, quorumPool}[random.IntN(2)]
	w.counts["moves"]++
	w.pools[name].abroad = state.ProviderName(w.state().Pool(name)) == providers[0]
	w.applyPool(name)
}

func (w *simulation) instances() (all []sim.Instance) {
	for _, name := range providers {
		all = append(all, w.clouds[name].Instances()...)
	}
	return all
}

func (w *simulation) anyCloud(random *rand.Rand) *sim.Cloud {
	return w.clouds[providers[random.IntN(len(providers))]]
}

// membership is a fake agent resource that starts or stops a machine's voting in quorumPool, which models a ZooKeeper ensemble.
type membership struct {
	*machine
	wanted bool
}

func (membership) Name() string { return "service/membership" }

func (membership) Traits() converge.Traits { return converge.Traits{} }

func (s membership) Check(context.Context) (diff converge.Change, _ error) {
	if s.votes != s.wanted {
		diff.Diff = "the member must start or stop"
	}
	return diff, nil
}

func (s membership) Apply(context.Context) error {
	s.setVoting(s.wanted)
	return nil
}

// setVoting starts or stops the machine's ensemble member, and checks two invariants: a slot never has two voting machines, and a
// member does not stop while another slot has no voter.
func (m *machine) setVoting(votes bool) {
	if m.votes == votes {
		return
	}
	m.votes = votes
	slot, voters := m.Request.GetSlot(), map[string]int{}
	for _, other := range m.machines {
		if other.votes {
			voters[other.Request.GetSlot()]++
		}
	}
	if voters[slot] > 1 {
		m.violation("two machines vote as %s", slot)
	}
	if !votes && len(voters) < m.pools[quorumPool].size-1 && m.t.Context().Err() == nil {
		m.violation("%s has stopped, and only %v vote", slot, voters)
	}
}

// checkSlotNames requires that a slot's name has at most one address, whose PTR record leads back to it.
func (m *member) checkSlotNames(set *zone.Set) {
	forward, back := map[string]string{}, map[string]string{}
	for _, z := range set.Zones() {
		for r := range z.All() {
			switch name := strings.TrimSuffix(r.Name, "."); {
			case r.Type == zone.TypePTR:
				back[name] = strings.TrimSuffix(zone.TextName(r.Data), ".")
			case r.Type != zone.TypeA || !m.isSlot(name):
			case forward[name] != "":
				m.violation("%s has two addresses for %s", m.address, name)
			default:
				forward[name] = strings.TrimSuffix(zone.ReverseName(netip.AddrFrom4([4]byte(r.Data))), ".")
			}
		}
	}
	for name, reverse := range forward {
		if back[reverse] != name {
			m.violation("at %s, %s leads to %s, which leads to %q", m.address, name, reverse, back[reverse])
		}
	}
}

func (w *simulation) isSlot(name string) bool {
	pool, _, numbered := strings.Cut(name, "-")
	return numbered && w.pools[pool] != nil
}
