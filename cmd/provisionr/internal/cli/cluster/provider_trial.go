package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// trialDiskGiB is the smallest disk that every cloud has.
	trialDiskGiB = 10
	trialMount   = "/srv/check"
	// trialEvidence is how many lines of the console and how many events a report has.
	trialEvidence = 80
)

// trial takes the only machine of a pool of its own through its life.
type trial struct {
	client   *session.Client
	progress io.Writer
	timeout  time.Duration
	pool     *provisionrv1.Pool
	// simulated machines run no commands, and do not reboot.
	simulated bool

	// machine is the slot's as last seen, and seen has the IDs of all that it had.
	machine *provisionrv1.Machine
	seen    map[string]bool
	found   []*provisionrv1.ProviderFinding
	// evidence of a failed step, for the report.
	evidence strings.Builder
}

func newTrial(c *session.Client, progress io.Writer, p *provisionrv1.Provider, r *provisionrv1.CheckProviderResponse, timeout time.Duration) *trial {
	wish := r.GetWish()
	s := &provisionrv1.PoolSpec{
		Size: 1, Provider: p.GetMetadata().GetName(), Network: wish.GetNetwork().GetMetadata().GetName(),
		Os: wish.GetOs(), Image: wish.GetImage(), Placement: proto.CloneOf(wish.GetPlacement()),
		Hardware: &provisionrv1.Hardware{MemoryMib: spec.SmallMachineMiB, Architecture: wish.GetHardware().GetArchitecture()},
		Firewall: &provisionrv1.Firewall{
			SshFrom: []string{"network"}, Rules: []*provisionrv1.FirewallRule{{Name: "check", Ports: []string{"8080"}, From: []string{"self"}}},
		},
	}
	if s.Placement != nil {
		// These belong to the machines of the checked pool.
		s.Placement.PublicAddress = s.Placement.GetPublicAddress() || len(s.Placement.GetPublicAddresses()) > 0
		s.Placement.PublicAddresses, s.Placement.Group = nil, ""
	}
	if r.GetKeepsDisks() {
		s.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: trialDiskGiB, Keep: true}}
		s.Filesystems = []*provisionrv1.Filesystem{{Path: trialMount, Disk: 1}}
	}
	name := "check-" + strings.ToLower(rand.Text()[:8])
	t := &trial{
		client: c, progress: progress, timeout: timeout, simulated: spec.Traits(p).GetInMemory(), seen: map[string]bool{},
		pool: &provisionrv1.Pool{ApiVersion: "provisionr/v1", Kind: "Pool", Metadata: &provisionrv1.Metadata{Name: name}, Spec: s},
	}
	// The servers delete the pool if this process dies.
	s.Ttl = durationpb.New(time.Minute + time.Duration(len(t.steps()))*timeout)
	return t
}

func (t *trial) name() string { return t.pool.GetMetadata().GetName() }

func (t *trial) keepsDisk() bool { return len(t.pool.GetSpec().GetFilesystems()) > 0 }

func (t *trial) objects() []*provisionrv1.Object {
	return []*provisionrv1.Object{{Kind: &provisionrv1.Object_Pool{Pool: t.pool}}}
}

// announce says what the trial creates, and asks for consent.
func (t *trial) announce(ctx context.Context, s render.Streams, yes bool) error {
	plan, err := t.client.Manifests.Plan(ctx, &provisionrv1.PlanRequest{Objects: t.objects()})
	if err != nil {
		return err
	}
	what := "one machine"
	if t.keepsDisk() {
		what += fmt.Sprintf(", then one that replaces it, and a disk of %d GiB", trialDiskGiB)
	}
	fmt.Fprintf(s.Err, "\nthis creates the pool %s with %s:\n", t.name(), what)
	for _, change := range plan.GetChanges() {
		for _, line := range change.GetProvider() {
			fmt.Fprintf(s.Err, "    %s\n", render.Clean(line))
		}
		if len(change.GetErrors()) > 0 {
			return errs.New(errs.Invalid, "cannot launch the machine: %s", strings.Join(change.GetErrors(), "; "))
		}
	}
	ttl := t.pool.GetSpec().GetTtl().AsDuration()
	fmt.Fprintf(s.Err, "all of it is deleted in the end; if this command is killed, the servers delete the pool after %s\n", ttl)
	if t.keepsDisk() {
		fmt.Fprintln(s.Err, "the disk would then stay, and `provisionr audit cloud` would list it")
	}
	return session.Confirm(ctx, s, yes, "launch it?")
}

// trialStep returns what it has shown.
type trialStep struct {
	name string
	do   func(context.Context) (string, error)
}

func (t *trial) steps() []trialStep {
	steps := []trialStep{{"launch", t.launch}, {"join", t.join}, {"proofs", t.prove}, {"firewall", t.changeFirewall}}
	if t.keepsDisk() {
		steps = append(steps, trialStep{"kept disk", t.replace})
	}
	if !t.simulated {
		steps = append(steps, trialStep{"reboot", t.reboot})
	}
	return steps
}

// run takes the steps until one fails, and then removes everything, also if ctx has ended.
func (t *trial) run(ctx context.Context) {
	lasting := context.WithoutCancel(ctx)
	for _, step := range t.steps() {
		if !t.take(ctx, step, "the report has the machine's events and console") {
			fmt.Fprintf(t.progress, "%s: %s\ndeleting what was created; an interrupt now leaves the pool %s to its ttl\n",
				step.name, render.Clean(t.found[len(t.found)-1].GetDetail()), t.name())
			t.collectEvidence(lasting)
			break
		}
	}
	mend := fmt.Sprintf("run `provisionr delete pool %s --wait`; `provisionr audit cloud %s` then lists what remains for `provisionr delete disk`",
		t.name(), t.pool.GetSpec().GetProvider())
	// A short --timeout must not cut off the deletion.
	t.timeout = max(t.timeout, 10*time.Minute)
	if t.take(lasting, trialStep{"deletion", t.deletePool}, mend) {
		t.take(lasting, trialStep{"nothing left", t.sweep}, mend)
	}
}

// take runs a step and records its finding. It reports whether the step succeeded.
func (t *trial) take(ctx context.Context, step trialStep, remedy string) bool {
	fmt.Fprintf(t.progress, "%s ...\n", step.name)
	limited, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	began := time.Now()
	shown, err := step.do(limited)
	f := &provisionrv1.ProviderFinding{Topic: "launch", Subject: step.name, Outcome: provisionrv1.ProviderFinding_OUTCOME_OK, Detail: shown}
	switch {
	case err != nil && ctx.Err() != nil:
		f.Outcome, f.Detail = provisionrv1.ProviderFinding_OUTCOME_UNKNOWN, "interrupted"
	case err != nil:
		f.Outcome, f.Detail, f.Remedy = provisionrv1.ProviderFinding_OUTCOME_MISSING, errs.FromRPC(err).Error(), remedy
	}
	f.Detail += fmt.Sprintf(" (%s)", time.Since(began).Round(time.Second))
	t.found = append(t.found, f)
	return err == nil
}

// until asks until nothing is pending, and shows each new answer. Errors of the API are waited out, since leaders change.
func (t *trial) until(ctx context.Context, longestPause time.Duration, pending func() (string, error)) error {
	last := "no answer"
	for pause := 100 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, longestPause) {
		now, err := pending()
		switch {
		case errors.As(err, new(givenUp)):
			return err
		case err != nil && ctx.Err() != nil:
			continue
		case err != nil:
			now = errs.FromRPC(err).Error()
		case now == "":
			return nil
		}
		if now != last {
			fmt.Fprintf(t.progress, "    %s\n", render.Clean(now))
			last = now
		}
		times.Sleep(ctx, pause)
	}
	return fmt.Errorf("timed out: %s", last)
}

// givenUp is the failure for which the servers have given a machine up.
type givenUp struct{ error }

// await waits until the slot's newest machine is as wanted.
func (t *trial) await(ctx context.Context, wanted func(*provisionrv1.Machine) bool) error {
	return t.until(ctx, time.Second, func() (string, error) {
		if err := t.look(ctx); err != nil || t.machine == nil {
			return "waiting for the machine's record", err
		}
		now := t.machine.GetSpec().GetSlot() + " is " + render.EnumText(t.machine.GetStatus().GetPhase())
		if why := render.MachineMessage(t.machine); why != "" {
			now += ": " + why
		}
		switch {
		case t.machine.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_FAILED:
			return "", givenUp{errors.New(now)}
		case wanted(t.machine):
			return "", nil
		}
		return now, nil
	})
}

// look reads the pool's machines.
func (t *trial) look(ctx context.Context) error {
	r, err := t.client.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: t.name(), Gone: true})
	for _, m := range r.GetMachines() {
		t.seen[m.GetMetadata().GetName()] = true
		if t.machine == nil || !m.GetMetadata().GetCreated().AsTime().Before(t.machine.GetMetadata().GetCreated().AsTime()) {
			t.machine = m
		}
	}
	return err
}

func isReady(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY
}

// collectEvidence notes what explains a failure. What cannot be read is left out.
func (t *trial) collectEvidence(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if f := findings.FailureOf(t.machine); f != nil {
		t.evidence.WriteString("\nfailure:\n")
		render.WriteFailure(&t.evidence, t.machine.GetSpec().GetSlot(), f)
	}
	if r, err := t.client.Events.ListEvents(ctx, &provisionrv1.ListEventsRequest{Pool: t.name(), Limit: trialEvidence}); err == nil {
		t.evidence.WriteString("\nevents:\n")
		for _, e := range r.GetEvents() {
			fmt.Fprintf(&t.evidence, "%s %s %s\n", e.GetTime().AsTime().Format(time.TimeOnly), e.GetReason(), render.Clean(e.GetMessage()))
		}
	}
	if t.machine == nil {
		return
	}
	if r, err := t.client.Machines.GetConsole(ctx, &provisionrv1.GetConsoleRequest{Name: t.machine.GetMetadata().GetName()}); err == nil {
		lines := strings.Split(render.StripControls(r.GetConsole()), "\n")
		fmt.Fprintf(&t.evidence, "\nconsole:\n%s\n", strings.Join(lines[max(0, len(lines)-trialEvidence):], "\n"))
	}
}
