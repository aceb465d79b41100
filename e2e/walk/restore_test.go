package walk

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/keptdisk"
	"github.com/provisionr/provisionr/server/state/restored"
)

// snapshot is a saved state, with what the operator knew of the pools and slots at the time.
type snapshot struct {
	state *state.Snapshot
	pools map[string]pool
	// mayWait names the slots of which a plan had warned that they have to wait.
	mayWait []string
	// mayBeLost has the volumes of which a plan had warned that the next machine starts without them.
	mayBeLost []*volume
}

// restores is the state of the script commands that test disaster recovery. A script saves a snapshot of the cluster, makes further
// changes, and restores the now outdated snapshot. The simulated operator then reapplies the lost manifests ("catch up") and resumes
// the cluster, as the manual says.
type restores struct {
	// needsReceipts is true if the script saves a snapshot. Only then do machines get receipts, the signed records that identify them
	// after a restore, because issuing them takes time.
	needsReceipts bool
	saved         *snapshot
	// lost is the state that a restore has replaced, until the operator has caught up with it.
	lost *state.Snapshot
	// These are the time of the last restore, and the values of walk.stamp and walk.marks at that time. checkRestoredRuns uses the
	// latter two to detect an old workflow run that executes further commands.
	restoredAt     time.Time
	stampAtRestore int
	marksAtRestore map[string][]string
}

func (w *walk) saveState(string) error {
	w.saved = &snapshot{state: w.Read(), pools: map[string]pool{}}
	for name, s := range w.slots {
		if s.mayWait {
			w.saved.mayWait = append(w.saved.mayWait, name)
		}
		for _, v := range s.volumes {
			if v.mayBeLost {
				w.saved.mayBeLost = append(w.saved.mayBeLost, v)
			}
		}
	}
	for name, p := range w.pools {
		w.saved.pools[name] = *p
	}
	for _, m := range w.machines {
		m.reconfiguredSinceSave = false
	}
	return nil
}

// restoreState puts the saved state into the running cluster, or into a new server if how is "after all servers are lost".
func (w *walk) restoreState(how string) error {
	if w.saved == nil {
		return errors.New("no snapshot was saved")
	}
	replaced := w.Read()
	if how != "" {
		w.leader.Kill()
		replaced = nil
		defer w.lead()
	}
	for _, m := range w.machines {
		m.seen = nil
		w.Connect(m.id, false)
		w.removeFromUnknownGroups(m)
	}
	w.syncWithClouds()
	w.rewindExpectations()
	w.Restore(prepareForRestore(w.saved.state, replaced))
	time.Sleep(tick) // Calls that had left the servers still reach clouds and agents.
	w.syncWithClouds()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.marksAtRestore = maps.Clone(w.marks)
	return nil
}

// prepareForRestore returns a snapshot as a server hands it to Raft. replaced is nil if all servers were lost.
func prepareForRestore(saved, replaced *state.Snapshot) *state.Snapshot {
	var file bytes.Buffer
	scratch, caller := state.New(), &provisionrv1.Caller{Name: "s1", Kind: "server"}
	must(scratch, errors.Join(saved.Save(&file), scratch.Restore(&file)))
	begin := &raftlogv1.BeginIncarnation{Incarnation: cmp.Or(replaced, saved).Cluster().GetIncarnation() + 1}
	entry := &raftlogv1.Entry{Requests: []*raftlogv1.Request{{
		Id: time.Now().String(), Time: timestamppb.Now(), Caller: caller, FeatureLevel: fsm.Level,
		Command: &raftlogv1.Command{Kind: &raftlogv1.Command_BeginIncarnation{BeginIncarnation: begin}},
	}}}
	if err := fsm.New(scratch, fsm.Level, discard).Apply(saved.Version().GetIndex()+1, must(proto.Marshal(entry)))[0].Err; err != nil {
		panic(err)
	}
	return must(scratch, consensus.BeginRecovery(scratch, replaced, caller)).Read()
}

// rewindExpectations adapts the test's model to a restore: it forgets later plans and runs, and reinstates the pools' rules from the
// time of the snapshot.
func (w *walk) rewindExpectations() {
	w.lost, w.runs, w.restoredAt, w.marksAtRestore = cmp.Or(w.lost, w.Read()), nil, time.Now(), nil
	w.stampAtRestore = w.stamp
	for name, p := range w.pools {
		then := w.saved.pools[name]
		p.protected, p.protectedSize, p.predictions = then.protected, then.protectedSize, nil
		p.deletionsAnnounced, p.mayHalt, p.maySkipDrain =
			p.deletionsAnnounced || then.deletionsAnnounced, p.mayHalt || then.mayHalt, p.maySkipDrain || then.maySkipDrain
	}
	for _, name := range w.saved.mayWait {
		w.slot(name).mayWait = true
	}
	for _, v := range w.saved.mayBeLost {
		v.mayBeLost = true
	}
	for _, m := range w.machines {
		m.ahead = m.serves() && m.reconfiguredSinceSave && m.generation > w.saved.state.Pool(m.launch.Pool).GetMetadata().GetGeneration()
		if m.provesAgain = true; m.ahead {
			m.configAtRestore = m.wantedConfig()
		}
		m.mayBeDeleted = m.mayBeDeleted || w.Read().Machine(m.id).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_TERMINATING
	}
}

// catchUp follows the manual: it sets the secret and applies the manifests as they were before the restore.
func (w *walk) catchUp(string) (err error) {
	if w.lost == nil {
		return errors.New("nothing was lost")
	}
	lost := w.lost
	w.lost = nil
	if value := lost.Secret("password").GetCiphertext(); value != nil && !bytes.Equal(value, w.Read().Secret("password").GetCiphertext()) {
		err = w.setSecret(string(value))
	}
	for _, name := range pools {
		if newest := lost.Pool(name); newest != nil && newest.Metadata.Deleted == nil {
			o := manifest(name)
			o.GetPool().Spec = proto.CloneOf(newest.Spec)
			err = errors.Join(err, w.applyPool(o))
		}
	}
	return err
}

// resumeCluster previews `cluster resume`, executes exactly what was previewed, and records the announced losses as accepted.
func (w *walk) resumeCluster(string) error {
	shown, err := w.ResumeCluster(w.ctx, &provisionrv1.ResumeClusterRequest{DryRun: true})
	if err != nil {
		return err
	}
	differences := shown.Recovery.GetDifferences()
	if shown.Recovery == nil { // The cluster has resumed before, and the command shows the machines that have connected since.
		differences, _ = restored.Differences(w.Read())
	}
	if _, err := w.ResumeCluster(w.ctx, &provisionrv1.ResumeClusterRequest{Fingerprint: shown.Fingerprint}); err != nil {
		return err
	}
	for _, d := range differences {
		w.log("  %s %s: %s; %s", d.Kind, d.Name, d.Message, d.OnResume)
		if strings.Contains(d.OnResume, "until you approve its loss") {
			w.slot(d.Name).needsApproval = true
			w.pools[d.Pool].mayHalt = true // The restored spec may ask for disks that the machine lacks.
		}
		if strings.Contains(d.OnResume, "it may then fail until it is replaced") {
			w.pools[d.Pool].mayHalt = true
		}
		if w.lost != nil && strings.Contains(d.Message, "or outdated kept disks may return") { // The operator has not caught up.
			for _, v := range w.slot(d.Name).volumes {
				v.mayBeOutdated = true
			}
		}
		if d.Loss {
			// If the machine is lost before it has moved back, the one that takes over its disks needs an approval of its own.
			if strings.Contains(d.Message, "due to be replaced: the pool has another provider") {
				w.slot(d.Name).needsApproval = true
			}
			w.slot(d.Name).mayLoseMachine = true
			w.acceptLosses(d.OnResume)
		}
		for _, m := range w.machines {
			if m.provider == d.Name && strings.Contains(d.OnResume, "unless their slots have been filled") && w.Read().Machine(m.id) == nil {
				m.mayBeDeleted = true
			}
			if m.slot == d.Name && strings.Contains(d.OnResume, "it gets the configuration that the servers have") {
				m.ahead = false
				w.count("seen", "named returns to an older configuration")
			}
		}
	}
	return nil
}

// handleRestore takes the operator's next step after a restore: catching up, resuming, or deleting an instance whose record could not
// be recreated. It reports whether there was such a step.
func (w *walk) handleRestore() bool {
	s := w.Read()
	switch {
	case s.Recovering() && w.lost != nil:
		w.step("catch up")
		return true
	case s.Recovering(), slices.ContainsFunc(w.machines, func(m *machine) bool { return s.Ahead(s.Machine(m.id)) }):
		w.step("cluster resume")
		return true
	}
	for _, u := range s.LastRestore().GetUnknown() {
		if m := w.machine(u.Id); m != nil && !u.Deleted {
			w.log("  unknown: %v", u)
			w.count("waits", "an unknown instance until delete machine")
			if m.mayBeDeleted = true; m.served {
				w.acceptLossOfWrites(m)
			}
			w.step("delete machine " + u.Id)
			return true
		}
	}
	return false
}

// approveAfterRestore looks among the servers' suggested commands for one that approves a machine's loss that `cluster resume`
// announced. It runs that command, and reports whether it found one.
func (w *walk) approveAfterRestore(commands []string) bool {
	for _, c := range commands {
		approves := strings.HasPrefix(c, "machine replace") || strings.HasPrefix(c, "machine remove")
		approves = approves && !strings.HasSuffix(c, "--abandon")
		if slot := slotName.FindString(c); approves && w.slot(slot).needsApproval {
			w.count("waits", "a restored machine until its loss is approved")
			if pool, _ := state.SplitSlot(slot); w.pools[pool].protected {
				w.step("unprotect " + pool)
			}
			w.step(c)
			return true
		}
	}
	return false
}

// chooseDisksAfterRestore decides for a slot that waits because it has newer kept disks than the restored snapshot, and reports whether
// there was one. The operator knows whether the move was finished.
func (w *walk) chooseDisksAfterRestore(p *pool) bool {
	list := func(at string) ([]*provisionrv1.KeptDisk, error) {
		return provider.KeptDisks(w.ctx, w.Providers[at], "")
	}
	for m := range w.Read().MachinesOf(p.name) {
		slot, advice := m.Spec.Slot, quoted.FindStringSubmatch(m.Status.GetFailure().GetCause())
		newer := must(keptdisk.Newer(w.Read(), slot, list))
		if advice == nil || newer == nil || m.Status.Phase != provisionrv1.Phase_PHASE_PENDING {
			continue
		}
		w.count("waits", "a restored slot until its disks are chosen")
		if p.protected {
			w.step("unprotect " + p.name)
		}
		disks := slices.DeleteFunc(must(list(newer.Provider)), func(k *provisionrv1.KeptDisk) bool { return k.Slot != slot || k.Set != newer.Set })
		hasLastWrite := func(k *provisionrv1.KeptDisk) bool {
			d := w.disks[diskKey(newer.Provider, slot, k.Set, k.Number)]
			return d != nil && d.stamp > 0 && w.slot(slot).volumes[d.label].stamp == d.stamp
		}
		if slices.ContainsFunc(disks, hasLastWrite) {
			w.count("seen", "returns to newer disks after a restore")
			w.log("  %s", advice[1])
			must(w.DeleteInfra(w.ctx, &provisionrv1.DeleteInfraRequest{Kind: "disks", Name: strings.Fields(advice[1])[2], Abandon: true}))
			w.slot(slot).mayWait = true // Its pool may be at another provider.
			return true
		}
		for _, k := range disks {
			must(k, w.deleteDisk(newer.Provider, k))
		}
		return true
	}
	return false
}

// acceptLossOfWrites allows the loss of each file system whose latest write came from m.
func (w *walk) acceptLossOfWrites(m *machine) {
	m.destroyed, w.pools[m.launch.Pool].maySkipDrain = true, true
	for _, v := range w.slot(m.slot).volumes {
		if v.lastWriter == m {
			v.mayBeLost, v.mayBeOutdated = true, true
		}
	}
}

// The machines already have the disk that the snapshot lacks, and keep it. Calling it outdated would invite the operator to delete it.
func TestCatchingUpDoesNotCallALiveDiskOutdated(t *testing.T) {
	r := runScript(t, []string{"order 1", "apply db", "settle", "snapshot save", "apply db add wal", "settle", "snapshot restore"})
	if r.failedCheck != "" || r.counts["steps: catch up"] != 1 || slices.ContainsFunc(r.losses, announcesOutdatedData.MatchString) {
		t.Errorf("failed check %q, counts %v, losses %q", r.failedCheck, r.counts, r.losses)
	}
}

// Safeguard: A slot that has moved after the restored snapshot does not return to its old disks, even if its machine has died.
func TestMovedSlotKeepsItsNewerDisks(t *testing.T) {
	r := runScript(t, []string{"order 1", "apply db", "settle", "snapshot save", "apply db move west", "settle", "fault dies db-1", "snapshot restore"})
	if r.failedCheck != "" || r.counts["seen: returns to newer disks after a restore"] != 1 {
		t.Errorf("failed check %q, counts %v", r.failedCheck, r.counts)
	}
}
