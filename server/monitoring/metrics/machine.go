package metrics

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	// measureTimeout is half of Prometheus's default scrape timeout.
	measureTimeout = 5 * time.Second
	// maxFilesystems and maxPath bound what an agent can add to a scrape.
	maxFilesystems, maxPath = 32, 255
)

// serveMachine serves the Prometheus metrics of one machine, from its record and from a measurement that its agent takes for this
// scrape.
func (m *Metrics) serveMachine(w http.ResponseWriter, r *http.Request) {
	snapshot := m.config.State()
	machine := snapshot.MachineNamed(r.PathValue("name"))
	if !allowed(w, r, machine.GetSpec().GetPool()) {
		return
	}
	if machine == nil {
		auth.WriteError(w, errs.New(errs.NotFound, "cannot find machine %q", r.PathValue("name")).WithHint("/prometheus/machines lists them"))
		return
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector(func(out samples) {
		collectRecord(out, snapshot.WithHold(machine))
		up := m.collectMeasurement(r.Context(), out, machine.GetMetadata().GetName())
		collectMachineProofs(out, snapshot, machine, up)
	}))
	// A duplicate in an agent's answer must not hide the other samples.
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
}

func collectRecord(out samples, machine *provisionrv1.Machine) {
	id, s := machine.GetMetadata().GetName(), machine.GetStatus()
	out.add("machine_info", "The machine's ID and software.", 1,
		"id", id, "agent_version", s.GetAgent().GetVersion(), "os", s.GetFacts().GetOsRelease(), "kernel", s.GetFacts().GetKernel())
	out.add("machine_phase", "The machine's phase.", 1, "phase", state.PhaseName(s.GetPhase()))
	out.add("machine_proven_generation", "The latest pool generation proven on the machine.", float64(s.GetProvenGeneration()))
	out.add("machine_reboot_required", "Whether the machine needs a reboot.", oneIf(s.GetFacts().GetRebootRequired() != ""))
	out.add("machine_held", "Whether a person or a run holds the machine.", oneIf(s.GetHold() != nil))
	out.add("machine_cpus", "CPUs visible to the machine.", float64(s.GetFacts().GetCpus()))
}

// collectMachineProofs reports whether the proof of each assumption has failed. A missing proof gets no sample, because 0 would be read
// as proven. up says whether the machine's agent answered.
func collectMachineProofs(out samples, snapshot *state.Snapshot, machine *provisionrv1.Machine, up bool) {
	id := machine.GetMetadata().GetName()
	proofs := poolview.Proofs(snapshot, id, func(observer *provisionrv1.Machine) string {
		if !up && observer.GetMetadata().GetName() == id {
			return poolview.NotConnected(observer)
		}
		return ""
	})
	list := &provisionrv1.ListProofsResponse{Machines: []*provisionrv1.Machine{machine}, Proofs: proofs}
	sheet := findings.NewSheet(snapshot.Pool(machine.GetSpec().GetPool()), list)
	for _, assumption := range sheet.Assumptions {
		if sheet.Result(machine, assumption) != findings.Missing {
			failed := anyProofFailed(sheet.Proofs(machine, assumption))
			out.add("machine_proof_failed", "Whether an assumption was found false.", oneIf(failed), "assumption", assumption)
		}
	}
	out.add("machine_proofs_missing", "Assumptions whose proof cannot be repeated.", float64(sheet.Totals(machine)[findings.Missing]))
}

// collectMeasurement asks the agent for a measurement and adds its samples. It reports whether the agent answered.
func (m *Metrics) collectMeasurement(ctx context.Context, out samples, machineID string) (up bool) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	sent := time.Now()
	answer, err := m.config.Ask(ctx, machineID, &agentv1.Ask{Kind: &agentv1.Ask_Measure{Measure: &agentv1.Measure{Updates: true}}})
	roundTrip := time.Since(sent)
	// An agent that waits for its upgrade is connected, but is not asked.
	up = err == nil || errs.Is(err, errs.Unsupported)
	out.add("machine_agent_up", "Whether the agent answered this scrape.", oneIf(up))
	got := answer.GetMeasurement()
	collectUpdates(out, got.GetUpdates())
	if got == nil {
		return up
	}
	out.add("machine_round_trip_seconds", "How long the agent took to answer.", roundTrip.Seconds())
	out.add("machine_clock_offset_seconds", "The machine's clock minus the server's, accurate to half the round trip.",
		got.GetTime().AsTime().Sub(sent.Add(roundTrip/2)).Seconds())
	out.add("machine_load1", "The load average over one minute.", got.GetLoad())
	out.add("machine_memory_bytes", "Total memory.", float64(got.GetMemoryBytes()))
	out.add("machine_memory_available_bytes", "Memory available without swapping.", float64(got.GetMemoryAvailableBytes()))
	for _, fs := range got.Filesystems[:min(len(got.Filesystems), maxFilesystems)] {
		path := text.Head(fs.GetPath(), maxPath)
		out.add("machine_filesystem_size_bytes", "The size of a file system.", float64(fs.GetSizeBytes()), "mountpoint", path)
		out.add("machine_filesystem_available_bytes", "Space available to unprivileged users.", float64(fs.GetAvailableBytes()), "mountpoint", path)
		if fs.GetInodes() > 0 {
			out.add("machine_filesystem_inodes", "The inodes of a file system.", float64(fs.GetInodes()), "mountpoint", path)
			out.add("machine_filesystem_available_inodes", "Inodes that are free.", float64(fs.GetAvailableInodes()), "mountpoint", path)
		}
	}
	return up
}
