//go:build simulation

package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strings"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/seal"
)

// checkZones checks the DNS invariants whenever a server switches to new zones: one PTR record per address, consistent slot names, and
// serials that never decrease. before is nil after a start.
func (m *member) checkZones(before, after *zone.Set) {
	serials, pointers := map[string]uint32{}, map[string]int{}
	for _, z := range after.Zones() {
		serials[z.Origin()] = z.Serial()
		for r := range z.All() {
			if r.Type != zone.TypePTR {
				continue
			}
			if pointers[r.Name]++; pointers[r.Name] > 1 {
				m.violation("%s has two PTR records for %s", m.address, r.Name)
			}
		}
	}
	m.checkSlotNames(after)
	if before == nil {
		return
	}
	for _, z := range before.Zones() {
		if serial, exists := serials[z.Origin()]; exists && int32(serial-z.Serial()) < 0 {
			m.violation("at %s the serial of %s went from %d to %d", m.address, z.Origin(), z.Serial(), serial)
		}
	}
}

// checkHistory watches one server's state until the server ends. The state must never go back, must keep the data keys that it needs,
// and must have the same requests at the same log positions as the other servers.
func (m *member) checkHistory(store *state.Store, ended <-chan struct{}) {
	for seen := uint64(0); ; {
		changed, s := store.Watch(), store.Read()
		if s.Version().GetIndex() < seen {
			m.violation("the state of %s went back from %d to %v", m.config.Name, seen, s.Version())
		}
		for a := range s.Authorities() {
			if key, used := s.SealedKey(), seal.KeyVersion(a.GetSealedKey()); key != nil && used < key.GetOldest() {
				m.violation("%s has lost data key %d, which authority %.16s needs", m.config.Name, used, a.GetId())
			}
		}
		for e := range s.Events(seen) {
			at := [2]uint64{e.GetVersion().GetIndex(), uint64(e.GetVersion().GetSub())}
			if first := m.history[at]; first != nil && first.GetRequestId() != e.GetRequestId() {
				m.violation("%s has applied %v instead of %v", m.config.Name, e, first)
			}
			m.history[at] = e
		}
		select {
		case <-changed:
			seen = s.Version().GetIndex()
		case <-ended:
			return
		}
	}
}

// converged returns nil if pools, clouds, servers and DNS all match what the operator requested, and otherwise the difference.
func (w *simulation) converged() error {
	s := w.state()
	if err := errors.Join(w.poolsConverged(s), w.cloudConverged(s)); err != nil {
		return err
	}
	if key := s.SealedKey(); key.GetOldest() != key.GetNewest() || len(key.GetWrapped()) != len(w.members) {
		return fmt.Errorf("%d servers have the data keys %d to %d", len(key.GetWrapped()), key.GetOldest(), key.GetNewest())
	}
	var want bytes.Buffer
	w.check(s.Save(&want))
	for _, m := range w.members {
		var got bytes.Buffer
		own := m.store.Read()
		if w.check(own.Save(&got)); !bytes.Equal(got.Bytes(), want.Bytes()) {
			return fmt.Errorf("the state of %s at %v differs from that at %v", m.config.Name, own.Version(), s.Version())
		}
		if err := m.namesConverged(); err != nil {
			return err
		}
	}
	return nil
}

func (w *simulation) poolsConverged(s *state.Snapshot) (err error) {
	for name, p := range w.pools {
		if status := poolview.Of(s, s.Pool(name)).Status(); status.GetState() != "ready" || int(status.GetReady()) != p.size {
			err = errors.Join(err, fmt.Errorf("pool %s of size %d: %v; rollout %v", name, p.size, status, s.Pool(name).GetRollout()))
		}
		if view := poolview.Of(s, s.Pool(name)); view.Budget != (poolview.Budget{Max: p.budget}) || s.Pool(name).GetRollout().GetWait() != nil {
			err = errors.Join(err, fmt.Errorf("pool %s is not at rest: budget %+v; rollout %v", name, view.Budget, s.Pool(name).GetRollout()))
		}
	}
	for m := range s.Machines() {
		status := m.GetStatus()
		idle := status.GetPhase() == provisionrv1.Phase_PHASE_READY && status.GetTurn() == nil && status.GetReplace() == "" && status.GetFailure() == nil
		if !idle && status.GetPhase() != provisionrv1.Phase_PHASE_GONE {
			err = errors.Join(err, fmt.Errorf("%s (%s) is %s: %q, turn %v, replace %q",
				m.GetSpec().GetSlot(), m.GetMetadata().GetName(), status.GetPhase(), status.GetReason(), status.GetTurn(), status.GetReplace()))
		}
	}
	for run := range s.Runs() {
		if !runstate.Final(run.GetState()) {
			err = errors.Join(err, fmt.Errorf("run %s is %s: %v", run.GetMetadata().GetName(), run.GetState(), run.GetSteps()))
		}
	}
	return err
}

func (w *simulation) cloudConverged(s *state.Snapshot) error {
	instances := w.instances()
	for _, i := range instances {
		slot, version := i.Request.GetSlot(), fmt.Sprint("v", w.pools[i.Request.GetPool()].version)
		if s.Slot(slot).GetHolder() != i.MachineID {
			return fmt.Errorf("machine %s exists but does not hold %s", i.MachineID, slot)
		}
		if m := w.machines[i.MachineID]; m == nil || m.version != version {
			return fmt.Errorf("%s does not run %s", slot, version)
		}
		if at := state.ProviderName(s.Pool(i.Request.GetPool())); w.machines[i.MachineID].cloud != w.clouds[at] {
			return fmt.Errorf("%s is not at provider %s", slot, at)
		}
	}
	if want := w.pools[busyPool].size + w.pools[steadyPool].size + w.pools[quorumPool].size; len(instances) != want {
		return fmt.Errorf("the clouds have %d machines instead of %d", len(instances), want)
	}
	return nil
}

// namesConverged compares a server's A and PTR records of machines with the cloud.
func (m *member) namesConverged() error {
	type record struct{ label, reverse, kind string }
	newRecord := func(name, reverse, kind string) record {
		label, _, _ := strings.Cut(name, ".")
		return record{label, strings.TrimSuffix(reverse, "."), kind}
	}
	want, got := map[record]bool{}, map[record]bool{}
	for _, i := range m.instances() {
		for _, kind := range []string{"A", "PTR"} {
			want[newRecord(i.Request.GetSlot(), zone.ReverseName(i.Address), kind)] = true
		}
	}
	set := m.zones
	if set == nil {
		return fmt.Errorf("%s has no zones", m.config.Name)
	}
	for _, z := range set.Zones() {
		for r := range z.All() {
			switch r.Type {
			case zone.TypeA:
				got[newRecord(r.Name, zone.ReverseName(netip.AddrFrom4([4]byte(r.Data))), "A")] = true
			case zone.TypePTR:
				got[newRecord(zone.TextName(r.Data), r.Name, "PTR")] = true
			}
		}
	}
	maps.DeleteFunc(got, func(r record, _ bool) bool { return !m.isSlot(r.label) })
	if !maps.Equal(got, want) {
		return fmt.Errorf("%s has the records %v instead of %v", m.config.Name, got, want)
	}
	return nil
}
