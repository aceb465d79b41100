//go:build simulation

package simulation

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// fault is a kind of failure. inject causes it and returns a function that repairs it. Faults of machines and clouds ignore which
// server is the victim.
type fault struct {
	name   string
	inject func(victim *member, random *rand.Rand) (repair func())
}

var faults = []fault{
	{"crash", func(m *member, _ *rand.Rand) func() { m.kill(); return m.start }},
	{"graceful stop", func(m *member, _ *rand.Rand) func() { m.stop(); return m.start }},
	{"crash of all servers", func(m *member, _ *rand.Rand) func() {
		for _, each := range m.members {
			each.kill()
		}
		return m.startServers
	}},
	{"isolation", partition(func(m *member, from, to netip.Addr) bool { return from == m.address || to == m.address })},
	{"isolation from servers", partition(func(m *member, from, to netip.Addr) bool {
		return from == m.address && m.isServer(to) || to == m.address && m.isServer(from)
	})},
	{"isolation from agents", partition(func(m *member, from, to netip.Addr) bool { return from == m.address && !m.isServer(to) })},
	{"one link down", partition(func(m *member, from, to netip.Addr) bool { return from == m.address && to == m.address.Next() })},
	{"slow messages", func(m *member, _ *rand.Rand) func() {
		return m.net.inject(linkFault{applies: func(from, _ netip.Addr) bool { return from == m.address }, delay: 2 * time.Second})
	}},
	{"late messages to servers", func(m *member, _ *rand.Rand) func() {
		// Forwarded commands arrive after their senders have given up.
		return m.net.inject(linkFault{applies: func(from, to netip.Addr) bool { return from == m.address && m.isServer(to) }, delay: 14 * time.Second})
	}},
	{"connection resets", func(m *member, _ *rand.Rand) func() {
		return m.net.inject(linkFault{applies: func(_, _ netip.Addr) bool { return true }, resets: 0.03})
	}},
	{"failing disk", serverDisk((*member).failSync)},
	{"slow disk", serverDisk((*member).delaySync)},
	{"crash in an fsync", serverDisk((*member).crashInSync)},
	{"power loss in an fsync", powerLoss},
	{"cloud errors", func(m *member, random *rand.Rand) func() {
		// The fake cloud calls this hook both before and after an operation takes effect.
		cloud := m.anyCloud(random)
		cloud.SetFault(func(op, _ string) error {
			return []error{nil, provider.Errorf(provider.Unknown, "simulated failure of %s", op)}[random.IntN(2)]
		})
		return func() { cloud.SetFault(nil) }
	}},
	{"no capacity", func(m *member, random *rand.Rand) func() {
		cloud := m.anyCloud(random)
		cloud.SetCapacity("", "", 0)
		return func() { cloud.SetCapacity("", "", -1) }
	}},
	{"agent crash", onMachine(func(m *machine, _ *rand.Rand) func() { m.killAgent(); return nothing })},
	{"failing disk of a machine", onMachine(func(m *machine, random *rand.Rand) func() {
		return m.injectDiskFault(diskFault{&m.root, func(string) syscall.Errno { return failingSync(random) }})
	})},
	{"machine cut off", onMachine(func(m *machine, _ *rand.Rand) func() {
		return m.net.inject(linkFault{applies: func(from, to netip.Addr) bool { return from == m.Address || to == m.Address }, blocked: true})
	})},
	{"machine destroyed", onMachine(func(m *machine, _ *rand.Rand) func() {
		m.destroyed = true
		m.cloud.Remove(m.Request.GetClusterId(), m.Request.GetMachineId())
		return nothing
	})},
	{"machine stopped", onMachine(func(m *machine, _ *rand.Rand) func() {
		m.cloud.PowerOff(m.Request.GetMachineId())
		m.killAgent()
		return nothing
	})},
}

func nothing() {}

func (w *simulation) isServer(address netip.Addr) bool {
	return slices.ContainsFunc(w.members, func(m *member) bool { return m.address == address })
}

func partition(blocks func(victim *member, from, to netip.Addr) bool) func(*member, *rand.Rand) func() {
	return func(m *member, _ *rand.Rand) func() {
		return m.net.inject(linkFault{applies: func(from, to netip.Addr) bool { return blocks(m, from, to) }, blocked: true})
	}
}

// onMachine adapts a machine fault for the table above. It chooses a random slot of busyPool, the only pool whose machines may be
// damaged, and does nothing if the slot is empty.
func onMachine(inject func(*machine, *rand.Rand) func()) func(*member, *rand.Rand) func() {
	return func(m *member, random *rand.Rand) func() {
		slot := fmt.Sprint(busyPool, "-", 1+random.IntN(*poolSize))
		victim := m.machines[m.state().Slot(slot).GetHolder()]
		if victim == nil {
			return nothing
		}
		m.log.Info("fault hits a machine", "slot", slot)
		return inject(victim, random)
	}
}
