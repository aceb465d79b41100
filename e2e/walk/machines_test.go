package walk

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/pool/bake"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// machine models an instance and its agent in the random walk. At each tick it fetches its desired state from the real compiler, mounts
// its model disks, starts or stops one model service, and reports back. It is the actual state, against which the servers' claims are
// checked.
type machine struct {
	id, slot, provider string
	launch             *provisionrv1.LaunchRequest
	disks              []*disk
	root               disk
	// off is set while the instance is stopped, and silent while only its agent is. reclaimed, if set, is when the cloud removes the
	// instance.
	off, silent     bool
	reclaimed       time.Time
	boots, restarts int
	// mayBeDeleted is set once a fault or the operator has justified deleting the machine.
	mayBeDeleted bool
	// diedProtected is set if the machine has died in a pool that has been protected ever since, and its cloud still has its disks.
	diedProtected bool
	// abandoned is set while the operator's last `machine replace` of it is one with --abandon, which gives up even protected data.
	abandoned bool
	// destroyed is set once the machine has died, or a person has deleted it. Its rows since the last backup may then be lost.
	destroyed bool
	// cutOff means that its agent stays silent after a restart.
	cutOff bool
	// hasClients is set once clients have found it.
	hasClients bool
	backupState

	// desired is the desired state that was compiled from the cluster state seen. own and pool are its decoded components.
	seen    *state.Snapshot
	desired *agentv1.Desired
	own     *agentv1.MachineComponent
	pool    *agentv1.PoolComponent

	// mounts are by path. config is what the service runs with, or "" while it is stopped.
	mounts map[string]*disk
	config string
	served bool
	// busyUntil is when the service's current restart ends. The agent does nothing until then.
	busyUntil time.Time
	// status is the outcome of the last run. foreign is the disk that it refused to overwrite, if any.
	status  *provisionrv1.AgentStatus
	foreign *disk
	// copied is the progress of the disk copy that the machine receives, and copying the number of ticks spent on it.
	copied  *provisionrv1.CopyProgress
	copying int

	// secret is the value that came with its desired state, and generation is the last one that it has converged to.
	secret     string
	generation uint64
	receipt    *raftlogv1.Receipt
	// reconfiguredSinceSave means that it has been told to run something else since the last snapshot was saved.
	reconfiguredSinceSave bool
	// ahead means that it has been reconfigured, and runs a later generation than a restored snapshot has. configAtRestore is what it had
	// been told to run.
	ahead           bool
	configAtRestore string
	// provesAgain means that its next report has all proofs.
	provesAgain bool
}

func (w *walk) machine(id string) *machine {
	if i := slices.IndexFunc(w.machines, func(m *machine) bool { return m.id == id }); i >= 0 {
		return w.machines[i]
	}
	return nil
}

// holder returns the machine that has a slot's name, or nil.
func (w *walk) holder(slot string) *machine { return w.machine(w.Read().Slot(slot).GetHolder()) }

// syncWithClouds boots the instances that are new, and drops those that are gone.
func (w *walk) syncWithClouds() {
	var present []*machine
	for _, name := range providers {
		for _, i := range w.clouds[name].Instances() {
			m := w.machine(i.MachineID)
			if m == nil {
				m = w.boot(name, i.Request)
				w.checkLaunch(m)
			}
			if m.off && i.State == provider.Running {
				w.count("seen", "stopped machines that were started")
			}
			m.diedProtected = m.diedProtected && w.pools[m.launch.Pool].protected
			if m.off && w.mayBeReplacedWhenOff(m) {
				m.mayBeDeleted, m.destroyed = true, true
			}
			if m.off = i.State != provider.Running; m.restarts != i.Restarts {
				m.restarts, m.silent = i.Restarts, m.cutOff
			}
			present = append(present, m)
		}
	}
	for _, m := range w.machines {
		if !slices.Contains(present, m) {
			w.Connect(m.id, false)
			w.checkDeletion(m)
			w.checkDrained(m, "is deleted")
		}
	}
	w.machines = present
}

func (w *walk) boot(at string, r *provisionrv1.LaunchRequest) *machine {
	m := &machine{id: r.MachineId, slot: r.Slot, provider: at, launch: r, mounts: map[string]*disk{}}
	for i := range r.GetHardware().GetDisks() {
		d := &disk{slot: r.Slot, provider: at, number: uint32(i + 1)}
		if d.kept = slices.Contains(r.KeptDisks, d.number); d.kept {
			key := diskKey(at, r.Slot, r.DiskSet, d.number)
			d = cmp.Or(w.disks[key], d)
			w.disks[key] = d
		}
		m.disks = append(m.disks, d)
	}
	w.log("  %.6s boots as %s at %s with set %d: %v", m.id, m.slot, at, r.DiskSet, m.disks)
	if r.BakedFrom != "" {
		w.count("seen", "boots from a baked image")
	}
	return m
}

// simulateTick simulates one tick of a machine. A command that is refused is retried at the next tick.
func (w *walk) simulateTick(m *machine) {
	if !m.reclaimed.IsZero() && time.Now().After(m.reclaimed) {
		m.diedProtected = false // The cloud removes it, and no repair.
		w.clouds[m.provider].Remove(reconciletest.ClusterID, m.id)
		m.off = true
	}
	w.mu.Lock()
	boots := w.boots[m.id]
	w.mu.Unlock()
	if m.boots != boots {
		w.checkDrained(m, "reboots")
	}
	if !m.off && !m.silent {
		w.showReceipt(m)
	}
	switch status := w.Read().Machine(m.id).GetStatus(); {
	case m.off, m.silent, m.boots != boots, status.GetPhase() == provisionrv1.Phase_PHASE_GONE:
		m.boots, m.seen = boots, nil
		w.Connect(m.id, false)
	case m.launch.ForImage:
		result := httptest.NewRequest(http.MethodPost, cloudinit.BakePath+m.id, nil)
		bake.Handler{Config: w.bakeConfig()}.ServeHTTP(httptest.NewRecorder(), result)
		w.clouds[m.provider].PowerOff(m.id)
	case status == nil: // A restore has lost its record.
	case status.GetKeyFingerprint() == "":
		bind := &raftlogv1.BindKey{Id: m.id, Attempt: status.GetAttempt(), KeyFingerprint: m.id}
		_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_BindKey{BindKey: bind}})
	case !status.GetSessionSeen():
		w.Connect(m.id, true)
		seen := &raftlogv1.SessionSeen{Id: m.id, KeyFingerprint: m.id}
		_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SessionSeen{SessionSeen: seen}})
	case time.Now().Before(m.busyUntil):
	case m.seen != w.Read(), m.own.GetCopy().GetReceives() && !m.copied.GetDone():
		w.Connect(m.id, true)
		w.runAgent(m)
	}
	if m.seen != nil { // Its agent is connected.
		w.resolveLocks(m)
	}
	if m.serves() {
		w.write(m)
		w.writeRow(m)
	}
	if !m.off {
		w.runBackups(m)
	}
}

// restartTakes is the duration of a service restart. It is long enough for other steps of a script to run meanwhile.
const restartTakes = 20 * time.Second

func (w *walk) runAgent(m *machine) {
	if w.keepsConfiguration(m) || !w.fetchDesiredState(m) {
		return
	}
	before := m.config
	if w.converge(m); before != "" && m.config != before {
		if before != badConfig { // A crashed service has no requests to finish.
			w.checkDrained(m, "stops its service")
		}
		w.checkReconfiguration(m, before)
	}
	if before != "" && m.config != "" && m.config != before {
		m.busyUntil, m.seen = time.Now().Add(restartTakes), nil
		w.reportBusy(m)
		return
	}
	if m.foreign != nil {
		w.pools[m.launch.Pool].mayHalt = true
	}
	w.receiveDiskCopy(m)
	w.report(m)
}

// reportBusy mimics the real agent, which reports that it has not converged while a slow change is in progress.
func (w *walk) reportBusy(m *machine) {
	if status := proto.CloneOf(w.Read().Machine(m.id).GetStatus().GetAgent()); status != nil {
		status.Converged, status.Failed, status.Message, status.Reported = false, false, "changing service/app", timestamppb.Now()
		w.reportStatus(m, status)
	}
}

// badConfig is the content of the service's file with which it crashes.
const badConfig = "bad"

func (m *machine) serves() bool { return m != nil && !m.off && m.config != "" && m.config != badConfig }

// fetchDesiredState compiles and stores m's current desired state, and reports whether that succeeded.
func (w *walk) fetchDesiredState(m *machine) bool {
	m.seen = w.Read()
	compiled, err := w.compiler.Compile(m.seen, m.id)
	if err != nil {
		return false
	}
	if w.needsReceipts {
		m.receipt = must(w.notary.Issue(m.seen, m.id, m.receipt))
	}
	defer w.noteRestoredRollout(m)
	before, order := m.desired, m.own.GetCopy()
	if m.desired = compiled.Desired(); bytes.Equal(before.GetHash(), m.desired.Hash) {
		return true
	}
	config := m.wantedConfig()
	m.own, m.pool = &agentv1.MachineComponent{}, &agentv1.PoolComponent{}
	for _, ref := range m.desired.Components {
		if into := map[string]proto.Message{"machine": m.own, "pool": m.pool}[ref.Name]; into != nil {
			body, _ := compiled.Body(ref.Hash)
			must(into, proto.Unmarshal(body, into))
		}
	}
	for _, ref := range m.pool.Secrets {
		m.secret = string(m.seen.SecretAt(ref.Name, ref.Revision).GetCiphertext())
	}
	m.reconfiguredSinceSave = m.reconfiguredSinceSave || config != m.wantedConfig()
	if !proto.Equal(order, m.own.Copy) {
		m.copied, m.copying = nil, 0
	}
	return true
}

// wantedConfig returns what the service is to run with, or "" if it is to be stopped.
func (m *machine) wantedConfig() string {
	if !slices.ContainsFunc(m.pool.GetServices(), func(s *agentv1.Service) bool { return s.Name == "app.service" && s.Running }) {
		return ""
	}
	file := m.pool.Files[slices.IndexFunc(m.pool.Files, func(f *agentv1.File) bool { return f.Path == "/etc/app.conf" })]
	if file.GetSecret() != "" {
		return "secret " + m.secret
	}
	return string(file.GetContent())
}

// converge mounts the file systems, restores the data of a new machine, and then starts, restarts or stops the service.
func (w *walk) converge(m *machine) {
	hash, config := hex.EncodeToString(m.desired.Hash), m.wantedConfig()
	m.status = &provisionrv1.AgentStatus{
		Version: "1", Level: fsm.Level, TakesTurns: true, BootId: strconv.Itoa(m.boots), DesiredHash: hash, ProvenHash: &hash,
		PoolGeneration: m.desired.PoolGeneration, StartedServices: m.status.GetStartedServices() && m.status.DesiredHash == hash,
	}
	mounts, failure := m.findDisks()
	interrupts := config != m.config
	for path := range m.mounts {
		interrupts = interrupts || mounts[path] == nil
	}
	switch {
	case m.desired.Hold != nil && (interrupts || !maps.Equal(mounts, m.mounts)):
		m.status.Message = "it is held"
	case failure != nil:
		m.mount(mounts)
		m.status.Failed, m.status.Failure, m.status.Message = true, failure, failure.Cause
	case interrupts && m.serves() && m.desired.Wait:
		m.status.Interrupts = []string{"restart app.service"}
	default:
		if m.mount(mounts); !w.restoreFirst(m) {
			failure = &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_STEP, Subject: restoreStep, Cause: "no snapshot"}
			m.status.Failed, m.status.Failure, m.status.Message = true, failure, failure.Cause
			w.pools[m.launch.Pool].mayHalt = true
			return
		}
		m.status.StartedServices = m.status.StartedServices || config != m.config && config != ""
		m.mounts, m.config, m.status.Converged = mounts, config, true
		m.generation = m.desired.PoolGeneration
	}
}

func (m *machine) mount(found map[string]*disk) {
	for _, f := range m.pool.Filesystems {
		if d := found[f.Path]; d != nil {
			m.mounts[f.Path], d.label = d, f.Label
		}
	}
}

// findDisks mimics agent/resource/filesystem: it matches disks by label before position, and never overwrites another file system.
func (m *machine) findDisks() (mounts map[string]*disk, failure *provisionrv1.Failure) {
	numbered, rest := map[uint32]*disk{}, slices.Clone(m.disks)
	for _, f := range m.pool.Filesystems {
		labelled := slices.DeleteFunc(slices.Clone(rest), func(d *disk) bool { return d.label != f.Label })
		if len(labelled) == 1 || m.mounts[f.Path] != nil {
			numbered[f.Disk] = cmp.Or(m.mounts[f.Path], cmp.Or(labelled...))
			rest = slices.DeleteFunc(rest, func(d *disk) bool { return d == numbered[f.Disk] })
		}
	}
	for n := uint32(1); len(rest) > 0; n++ {
		if numbered[n] == nil {
			numbered[n], rest = rest[0], rest[1:]
		}
	}
	mounts, m.foreign = map[string]*disk{}, nil
	onlySends := m.own.Copy.GetFinal() != 0 && !m.own.Copy.Receives
	for _, f := range m.pool.Filesystems {
		d, cause := numbered[f.Disk], "is not there"
		if d != nil && (d.label == "" || d.label == f.Label) {
			mounts[f.Path] = d
			continue
		}
		if d != nil {
			m.foreign, cause = d, "has another file system: zero it to discard the data"
		} else if onlySends && !slices.Contains(m.own.Copy.Paths, f.Path) {
			continue
		}
		failure = &provisionrv1.Failure{
			Kind: provisionrv1.FailureKind_FAILURE_KIND_STEP, Subject: "filesystem/" + f.Path,
			Cause: fmt.Sprint("disk ", f.Disk, " ", cause),
		}
	}
	return mounts, failure
}

// A pass of a copy takes passTicks, and its failure is reported after failTicks.
const passTicks, failTicks = 4, 8

// receiveDiskCopy advances the copy of data to a replacement machine by one tick. As in agent/transfer, the replacement pulls each
// path, and gets the final pass only once the old machine has applied its desired state.
func (w *walk) receiveDiskCopy(m *machine) {
	order := m.own.Copy
	if !order.GetReceives() || !m.status.Converged || m.copied.GetDone() {
		return
	}
	m.copied = &provisionrv1.CopyProgress{Final: order.Final}
	from := w.machine(order.PeerKey)
	// The real agent takes the order and answers even during a restart. This one takes it afterwards, which must not count as a failure.
	if from != nil && !from.off && !from.silent && time.Now().Before(from.busyUntil) && from.own.GetCopy().GetPeerKey() != m.id {
		return
	}
	m.copying++
	m.receivedCopy = true
	fails := func(why string) {
		if m.copying >= failTicks {
			m.copied.Error = why
		}
	}
	for _, path := range slices.Concat(order.Paths, order.PlainPaths) {
		switch {
		case from == nil || from.off || from.silent || from.own.GetCopy().GetPeerKey() != m.id:
			fails("the old machine does not answer")
		case from.own.Copy.Final != order.Final, order.Final != 0 && !from.status.Converged:
		case slices.Contains(order.PlainPaths, path) && m.copying < passTicks:
			m.diskWith(path).rows = &row{number: incompleteCopy}
		case slices.Contains(order.PlainPaths, path):
			m.diskWith(path).rows = from.diskWith(path).rows
			continue
		case !slices.Contains(from.own.Copy.Paths, path), from.mounts[path] == nil, m.mounts[path] == nil:
			fails(path + " is not mounted")
		case m.copying < passTicks:
			m.mounts[path].stamp, m.mounts[path].rows = incompleteCopy, &row{number: incompleteCopy}
		default:
			m.mounts[path].stamp, m.mounts[path].rows = from.mounts[path].stamp, from.mounts[path].rows
			continue
		}
		return
	}
	if m.copied.Done = true; order.Final != 0 {
		w.count("seen", "final copies")
		w.noteReceiver(m, m.diskWithRows().rows)
	}
}

// report commits what has changed in a machine's status and proofs.
func (w *walk) report(m *machine) {
	s, report := m.seen, &raftlogv1.ReportMachine{Id: m.id, Agent: m.status}
	prove := func(subject, assumption string, holds bool) {
		p := &provisionrv1.Proof{Machine: subject, Assumption: assumption, DesiredHash: m.status.DesiredHash}
		if p.State = provisionrv1.ProofState_PROOF_STATE_PROVEN; !holds {
			p.State = provisionrv1.ProofState_PROOF_STATE_FAILED
		}
		if assumption == "services" && !holds {
			p.Failure = &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_CRASH_LOOP, Cause: "app crashes"}
		}
		if s.Proof(subject, assumption, m.id).GetState() != p.State {
			report.Proofs = append(report.Proofs, p)
		}
	}
	record := s.Machine(m.id)
	last := record.GetStatus().GetAgent()
	m.status.Copy, m.status.Reported = m.copied, last.GetReported()
	changed := !proto.Equal(m.status, last) || m.provesAgain
	m.provesAgain = false
	if changed {
		prove(m.id, "services", m.config != badConfig)
		prove(m.id, "filesystems", !m.status.Failed)
		for _, name := range spec.RequiredProofs(s.PoolOf(record).GetSpec()) {
			if name != "filesystems" {
				prove(m.id, name, true)
			}
		}
		for _, c := range m.pool.Checks {
			prove(m.id, "check."+c.Name, true)
		}
	}
	prove(m.id, "dns.forward", w.holder(m.slot) == m)
	for slot := range s.SlotsOf(m.launch.Pool) {
		if peer := w.machine(slot.GetHolder()); peer != nil && peer.slot != m.slot && peer.status != nil {
			prove(peer.id, "peer.dns", true)
		}
	}
	if backups := m.backupReport(); !proto.Equal(backups, record.GetStatus().GetFacts().GetBackup()) {
		report.Facts = &provisionrv1.Facts{Backup: backups}
	}
	if changed || len(report.Proofs) > 0 || report.Facts != nil {
		m.status.Reported = timestamppb.Now()
		_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: report}})
	}
}
