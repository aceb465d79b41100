package reconcile

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// verdict summarizes the proofs about a machine.
type verdict int

const (
	// waiting: evidence is missing.
	waiting verdict = iota
	// proven: every assumption holds, for the machine itself and for at least one live peer if there is one.
	proven
	// refuted: an assumption does not hold.
	refuted
	// unmet: a check that a newer generation adds fails. The machine stays in service.
	unmet
)

// opinion is a peer's objection to a machine. bad is empty if it has none.
type opinion struct{ observer, bad string }

// judge weighs the newest proofs about a machine. Agents report changes only, so a proof stands until its observer
// reports another outcome, whatever desired state it was made under.
func (p *planner) judge(pool *provisionrv1.Pool, m *provisionrv1.Machine) (verdict, string) {
	id := m.GetMetadata().GetName()
	allowed := pool.GetSpec().GetVerify().GetUnprovable()
	own, wrong, lacks, missing := 0, "", "", requiredExtras(pool.GetSpec())
	// A machine has few observers, and there are many machines: a short list is quicker than a map.
	peers := p.opinions[:0]
	for proof := range p.Snapshot.Proofs(id) {
		bad := state.Objection(proof, allowed)
		switch {
		case proof.GetObserver() != id:
			at := slices.IndexFunc(peers, func(o opinion) bool { return o.observer == proof.GetObserver() })
			if at < 0 {
				peers = append(peers, opinion{proof.GetObserver(), bad})
			} else if peers[at].bad == "" {
				peers[at].bad = bad
			}
		case bad != "" && p.isNewCheck(pool, m, proof):
			lacks = cmp.Or(lacks, bad)
		case bad != "":
			wrong = cmp.Or(wrong, bad)
		default:
			own++
			missing.remove(proof.GetAssumption())
		}
	}
	p.opinions = peers
	switch {
	case wrong != "":
		return refuted, wrong
	case own == 0:
		return waiting, "nothing is proven yet"
	case missing.any():
		return waiting, missing.first() + " is not proven yet"
	}
	for _, c := range pool.GetSpec().GetChecks() {
		if name := state.CheckAssumption(c); p.Snapshot.Proof(id, name, id) == nil {
			return waiting, name + " is not proven yet" // The agent may predate checks.
		}
	}
	// The check may depend on a change that is waiting for the machine's turn.
	if lacks != "" && len(m.GetStatus().GetAgent().GetInterrupts()) == 0 {
		return unmet, lacks
	}
	bad := ""
	slices.SortFunc(peers, func(a, b opinion) int { return cmp.Compare(a.observer, b.observer) })
	for _, o := range peers {
		peer := p.holders[o.observer]
		switch {
		case !p.live(peer):
		case o.bad == "":
			return proven, ""
		case bad == "":
			bad = fmt.Sprintf("as seen by %s: %s", peer.GetSpec().GetSlot(), o.bad)
		}
	}
	live := p.livePeers()
	if p.live(p.holders[id]) {
		live--
	}
	switch {
	case live == 0:
		return proven, ""
	case bad != "":
		return refuted, bad
	}
	return waiting, "no peer has proven it yet"
}

// isNewCheck reports whether a proof is for a check that was added or changed after the machine's last proven generation.
func (p *planner) isNewCheck(pool *provisionrv1.Pool, m *provisionrv1.Machine, proof *provisionrv1.Proof) bool {
	if !strings.HasPrefix(proof.GetAssumption(), "check.") || m.GetStatus().GetProvenGeneration() == pool.GetMetadata().GetGeneration() {
		return false
	}
	return !slices.ContainsFunc(p.Snapshot.ChecksOf(pool, m), func(had *provisionrv1.Check) bool {
		return state.CheckAssumption(had) == proof.GetAssumption() &&
			slices.ContainsFunc(pool.GetSpec().GetChecks(), func(c *provisionrv1.Check) bool { return proto.Equal(c, had) })
	})
}

// extras are the assumptions that a machine proves only if its pool asks for them. An older agent omits those it does not support, and must
// not count as ready.
var extras = [...]string{
	"repositories", "downloads", "sysctl", "modules", "timezone", "locale", "swap", "filesystems", "network", "vpn", "ospolicy", "firewall.egress",
	"hadoop.fqdn", "hadoop.address", "hadoop.ptr", "hadoop.getent", "hadoop.loopback", "hadoop.clock",
	"hadoop.java", "hugepages", "startup",
}

// extraSet is a bit set of extras, which avoids an allocation for each machine in each plan.
type extraSet uint32

func (e *extraSet) add(wanted bool, names ...string) {
	for _, name := range names {
		if at := slices.Index(extras[:], name); wanted && at >= 0 {
			*e |= 1 << at
		}
	}
}

func (e *extraSet) remove(name string) {
	if *e != 0 {
		if at := slices.Index(extras[:], name); at >= 0 {
			*e &^= 1 << at
		}
	}
}

func (e extraSet) any() bool { return e != 0 }

func (e extraSet) first() string { return extras[bits.TrailingZeros32(uint32(e))] }

// requiredExtras returns the extras that a pool requires.
func requiredExtras(spec *provisionrv1.PoolSpec) extraSet {
	var e extraSet
	n, o := spec.GetNetworking(), spec.GetOsPolicy()
	e.add(len(spec.GetRepositories()) > 0, "repositories")
	e.add(len(spec.GetDownloads()) > 0, "downloads")
	e.add(len(spec.GetSysctl()) > 0, "sysctl")
	e.add(len(spec.GetModules()) > 0, "modules")
	e.add(spec.GetTimezone() != "", "timezone")
	e.add(spec.GetLocale() != "", "locale")
	e.add(spec.GetSwap() != nil, "swap")
	e.add(len(spec.GetFilesystems()) > 0, "filesystems")
	e.add(n.GetMtu() > 0 || len(n.GetAddresses())+len(n.GetRoutes()) > 0, "network")
	e.add(spec.GetVpn() != nil, "vpn")
	e.add(o.GetUnattendedUpgrades() != "" || o.GetSelinux() != "" || o.GetApparmor() != "", "ospolicy")
	e.add(len(spec.GetFirewall().GetEgress()) > 0 && !spec.GetFirewall().GetDisabled(), "firewall.egress")
	e.add(slices.Contains(spec.GetVerify().GetProfiles(), "hadoop"),
		"hadoop.fqdn", "hadoop.address", "hadoop.ptr", "hadoop.getent", "hadoop.loopback", "hadoop.clock")
	e.add(spec.GetVerify().GetHadoopConfig() != "", "hadoop.java")
	e.add(spec.GetTransparentHugePages() != "", "hugepages")
	e.add(slices.ContainsFunc(spec.GetServices(), func(s *provisionrv1.Service) bool { return len(s.GetWaitFor()) > 0 || s.GetInitialize() != nil }), "startup")
	return e
}

// livePeers counts the machines of the current pool that are expected to check their peers.
func (p *planner) livePeers() int {
	if p.peers < 0 {
		p.peers = 0
		for _, m := range p.holders {
			if p.live(m) {
				p.peers++
			}
		}
	}
	return p.peers
}

// live reports whether a holder in the current pool is expected to check its peers. Heirs check them too, but are not waited for.
func (p *planner) live(m *provisionrv1.Machine) bool {
	if m == nil || m.GetMetadata().GetDeleted() != nil || !m.GetStatus().GetSessionSeen() || m.GetStatus().GetQuarantined() != "" {
		return false
	}
	switch m.GetStatus().GetPhase() {
	case converging, ready, degraded:
		seen, known := p.Presence[m.GetMetadata().GetName()]
		return !known || seen.Connected || seen.Unsure
	}
	return false
}
