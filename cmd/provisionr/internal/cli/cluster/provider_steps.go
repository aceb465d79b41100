package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxAuditInterval is the longest backoff when polling with audits of the provider. It is long because each audit calls the cloud's
// API.
const maxAuditInterval = 15 * time.Second

// apply creates or updates the temporary pool of a trial, and returns the pool's new generation (the version number of its spec). A
// trial is the end-to-end test of a provider that `provider check --launch` runs with one machine. See provider_trial.go.
func (t *trial) apply(ctx context.Context) (uint64, error) {
	r, err := t.client.Manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: t.objects(), RequestId: session.RequestID()})
	if err != nil {
		return 0, err
	}
	return r.GetChanges()[0].GetGeneration(), nil
}

// launch is the first step of a trial. It creates the pool and waits until the provider has created its instance. Like the steps below,
// it returns a summary of what it verified, for the report.
func (t *trial) launch(ctx context.Context) (string, error) {
	if _, err := t.apply(ctx); err != nil {
		return "", err
	}
	err := t.await(ctx, func(m *provisionrv1.Machine) bool { return m.GetStatus().GetProviderId() != "" })
	return "instance " + t.machine.GetStatus().GetProviderId(), err
}

// join waits until the machine's agent has connected and reported its facts.
func (t *trial) join(ctx context.Context) (string, error) {
	err := t.await(ctx, func(m *provisionrv1.Machine) bool { return m.GetStatus().GetFacts() != nil })
	s := t.machine.GetStatus()
	return fmt.Sprintf("%s at %s", s.GetFacts().GetOsRelease(), s.GetAddress()), err
}

// prove waits until the machine is ready, and then reruns its proofs (the checks that it matches the pool's spec) until they pass.
func (t *trial) prove(ctx context.Context) (string, error) {
	if err := t.await(ctx, isReady); err != nil {
		return "", err
	}
	var totals findings.Totals
	err := t.poll(ctx, maxAuditInterval, func() (string, error) {
		r, err := t.client.Pools.VerifyPool(ctx, &provisionrv1.VerifyPoolRequest{Pool: t.name()})
		// Hold means that no proof is failed or missing. Returning "" ends the polling.
		if totals = findings.NewSheet(t.pool, r).Totals(t.machine); totals.Hold() && totals[findings.Proven] > 0 {
			return "", err
		}
		return totals.String(), err
	})
	return totals.String(), err
}

func (t *trial) audit(ctx context.Context) (*provisionrv1.AuditProviderResponse, error) {
	return t.client.Infra.AuditProvider(ctx, &provisionrv1.AuditProviderRequest{Name: t.pool.GetSpec().GetProvider()})
}

// changeFirewall moves the pool's firewall rule to another port. It waits until both the machine and the cloud's own firewall group,
// such as an EC2 security group, have the change.
func (t *trial) changeFirewall(ctx context.Context) (string, error) {
	t.pool.Spec.Firewall.Rules[0].Ports = []string{"8081"}
	generation, err := t.apply(ctx)
	if err != nil {
		return "", err
	}
	if err := t.await(ctx, func(m *provisionrv1.Machine) bool {
		return isReady(m) && m.GetStatus().GetProvenGeneration() >= generation
	}); err != nil {
		return "", err
	}
	summary := "a changed rule is proven on the machine"
	err = t.poll(ctx, maxAuditInterval, func() (string, error) {
		r, err := t.audit(ctx)
		// The audit lists the group as an entry only while its rules differ from the pool's.
		for _, e := range r.GetEntries() {
			if e.GetProviderId() == "firewall/"+t.name() {
				return "the provider's group " + e.GetState(), nil
			}
		}
		if slices.Contains(r.GetFirewallGroups(), t.name()) {
			summary += ", and the provider's group has it"
		}
		return "", err
	})
	return summary, err
}

// replace checks that a kept disk survives a replacement: it writes a marker file, replaces the machine, and reads the file back.
func (t *trial) replace(ctx context.Context) (string, error) {
	old := t.machine.GetMetadata().GetName()
	if _, err := t.exec(ctx, "sh", "-c", `echo "$0" >"$1" && sync`, t.name(), trialMount+"/mark"); err != nil {
		return "", err
	}
	request := &provisionrv1.ReplaceMachineRequest{Name: old, Reason: "provider check", RequestId: session.RequestID()}
	if _, err := t.client.Machines.ReplaceMachine(ctx, request); err != nil {
		return "", err
	}
	if err := t.await(ctx, func(m *provisionrv1.Machine) bool { return m.GetMetadata().GetName() != old && isReady(m) }); err != nil {
		return "", err
	}
	if t.simulated {
		return "a replacement is ready; simulated machines have no data to compare", nil
	}
	return "instance " + t.machine.GetStatus().GetProviderId() + " read what its predecessor wrote", t.checkMarkerFile(ctx)
}

func (t *trial) checkMarkerFile(ctx context.Context) error {
	mark, err := t.exec(ctx, "cat", trialMount+"/mark")
	if err == nil && strings.TrimSpace(mark) != t.name() {
		err = fmt.Errorf("the kept disk has %q instead of %q", mark, t.name())
	}
	return err
}

// reboot reboots the machine, and checks that the same machine comes back, passes its proofs and still has the kept disk's data.
func (t *trial) reboot(ctx context.Context) (string, error) {
	id, boot := t.machine.GetMetadata().GetName(), t.machine.GetStatus().GetAgent().GetBootId()
	request := &provisionrv1.RebootMachineRequest{Name: id, Reason: "provider check", RequestId: session.RequestID()}
	if _, err := t.client.Machines.RebootMachine(ctx, request); err != nil {
		return "", err
	}
	err := t.await(ctx, func(m *provisionrv1.Machine) bool { return m.GetStatus().GetAgent().GetBootId() != boot && isReady(m) })
	if err != nil {
		return "", err
	}
	if t.machine.GetMetadata().GetName() != id {
		return "", errors.New("the machine did not come back, and was replaced")
	}
	proofs, err := t.prove(ctx)
	if err == nil && t.keepsDisk() {
		err = t.checkMarkerFile(ctx)
	}
	return proofs, err
}

// exec runs a command on the machine, and returns its output.
func (t *trial) exec(ctx context.Context, command ...string) (string, error) {
	stream, err := t.client.Machines.Exec(ctx, &provisionrv1.ExecRequest{Selector: t.machine.GetSpec().GetSlot(), Command: command})
	var out, stderr strings.Builder
	for err == nil {
		var r *provisionrv1.ExecResponse
		r, err = stream.Recv()
		out.Write(r.GetStdout())
		stderr.Write(r.GetStderr())
		if r.GetExit() != 0 || r.GetError() != "" {
			err = fmt.Errorf("%s failed on the machine: %s%s", command[0], r.GetError(), strings.TrimSpace(stderr.String()))
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return out.String(), err
}

// deletePool deletes the trial's pool and waits until it is gone. It also succeeds if the pool was never created.
func (t *trial) deletePool(ctx context.Context) (string, error) {
	requested := false
	err := t.poll(ctx, time.Second, func() (pending string, err error) {
		if !requested {
			_, err = t.client.Pools.DeletePool(ctx, &provisionrv1.DeletePoolRequest{Name: t.name(), RequestId: session.RequestID()})
			requested = err == nil
		}
		var pool *provisionrv1.Pool
		if requested {
			_ = t.refreshMachines(ctx) // Best effort: it records machine IDs for deleteLeftovers to look for.
			pool, err = t.client.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: t.name()})
		}
		if errs.Is(errs.FromRPC(err), errs.NotFound) {
			return "", nil
		}
		return strings.TrimSuffix("the pool is being deleted: "+cmp.Or(t.deletionFailure(), pool.GetStatus().GetMessage()), ": "), err
	})
	return "pool " + t.name() + " is gone", err
}

// deletionFailure describes why the machine cannot be deleted, such as an outage of the provider. It returns "" if nothing prevents it.
func (t *trial) deletionFailure() string {
	if t.machine.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_TERMINATING {
		return ""
	}
	return findings.Line(t.machine.GetStatus().GetFailure())
}

// deleteLeftovers deletes the kept disk, and waits until the provider lists no resource that belongs to the trial's pool.
func (t *trial) deleteLeftovers(ctx context.Context) (string, error) {
	slot := t.name() + "-1"
	err := t.poll(ctx, maxAuditInterval, func() (string, error) {
		r, err := t.audit(ctx)
		var left []string
		for _, e := range r.GetEntries() {
			switch {
			// Skip the resources that are not the trial's, or that are already deleted.
			case e.GetSlot() != slot && !t.seen[e.GetMachine()], e.GetState() == "gone":
				continue
			// A kept disk outlives its pool, so it must be deleted explicitly.
			case e.GetVerdict() == "kept" && e.GetSlot() == slot:
				disk := &provisionrv1.DeleteInfraRequest{Kind: "disks", Name: e.GetProviderId(), RequestId: session.RequestID()}
				_, deleteErr := t.client.Infra.DeleteInfra(ctx, disk)
				err = errors.Join(err, deleteErr)
			}
			left = append(left, e.GetProviderId())
		}
		if slices.Contains(r.GetFirewallGroups(), t.name()) {
			left = append(left, "the firewall group, which a cloud keeps for some minutes in case a late launch arrives")
		}
		if len(left) == 0 {
			return "", err
		}
		return "the provider still has " + strings.Join(left, ", "), err
	})
	return "the provider lists no instance, disk or firewall group of the pool", err
}
