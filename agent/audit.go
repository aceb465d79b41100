package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxLosses bounds the losses of one kind of resource; the rest are counted. maxLoss bounds each, in bytes.
	maxLosses = 100
	maxLoss   = 512
)

// losses returns what enforcing a state would cost the machine's users. That a kind cannot tell counts as a loss.
func losses(ctx context.Context, s *desired.State, h *host.Host) (all []string) {
	for _, k := range Kinds() {
		if k.Losses == nil {
			continue
		}
		lost, err := k.Losses(ctx, s, h)
		if err != nil {
			lost = []string{fmt.Sprintf("what the %s settings cut off is unknown: %v", k.Name, err)}
		}
		if more := len(lost) - maxLosses; more > 0 {
			lost = append(lost[:maxLosses], fmt.Sprintf("the %s settings cause %d more losses", k.Name, more))
		}
		for _, loss := range lost {
			all = append(all, text.Clip(strings.Map(printable, loss), maxLoss))
		}
	}
	return all
}

// printable keeps control characters, which any user can put into the name of a process, from terminals.
func printable(r rune) rune {
	if strconv.IsPrint(r) {
		return r
	}
	return '?'
}

// audited returns the state in audit mode if the machine itself is, whatever its pool's mode.
func audited(s *desired.State, h *host.Host) *desired.State {
	reason, err := h.ReadFile(cloudinit.AuditPath)
	if errors.Is(err, fs.ErrNotExist) {
		return s
	}
	own := *s
	own.Pool = proto.CloneOf(s.Pool)
	own.Pool.Audit, own.OwnAudit = true, !s.Pool.GetAudit()
	if string(reason) != cloudinit.AuditUndecided {
		own.Lockout = text.Clip(strings.Map(printable, string(reason)), maxLoss)
	}
	return &own
}

// auditSubject is findings.AuditSubject, by which servers know this failure.
const auditSubject = "audit"

// auditFailure says why a machine in its own audit mode does not converge. It has no kind, so no generation is blamed for it.
func auditFailure(s *desired.State) *agentv1.Failure {
	cause := "it only audits, until `provisionr machine enforce " + s.Machine.GetName() + "`"
	if s.Lockout != "" {
		cause += ", because if enforced, " + s.Lockout
	}
	return &agentv1.Failure{
		Subject: auditSubject, Cause: cause,
		Next: "what differs from its pool is not changed in audit mode", Command: "provisionr plan --machines",
	}
}

// setAudit puts the machine itself into audit mode or ends that, and plans again.
func (a *Agent) setAudit(on bool) (err error) {
	a.desiredMu.Lock()
	defer a.desiredMu.Unlock()
	h := a.config.Host
	if on {
		err = h.WriteFile(cloudinit.AuditPath, nil, host.Attributes{})
	} else {
		err = h.Remove(cloudinit.AuditPath)
	}
	if err != nil || a.received == nil {
		return err
	}
	s := audited(a.received, h)
	a.state.Store(s)
	return a.setPlan(s)
}

// foresee returns the losses of a state, unless the machine is enforcing already.
func (a *Agent) foresee(ctx context.Context, s *desired.State) []string {
	if now := a.state.Load(); a.config.Parts.Losses == nil || now != nil && !now.Pool.GetAudit() {
		return nil
	}
	return a.config.Parts.Losses(ctx, s, a.config.Host)
}

// endAudit ends the machine's own audit mode if all that this costs was accepted.
func (a *Agent) endAudit(ctx context.Context, e *agentv1.Enforce) (*agentv1.PreviewResult, error) {
	s := a.state.Load()
	if s == nil {
		return nil, errs.New(errs.Unavailable, "the machine has no desired state yet")
	}
	result := &agentv1.PreviewResult{Losses: a.foresee(ctx, s)}
	if e.DryRun {
		return result, nil
	}
	for _, loss := range result.Losses {
		if !slices.Contains(e.AcceptedLosses, loss) {
			return nil, errs.New(errs.Conflict, "nothing was changed, because this loss was not accepted: %s", loss)
		}
	}
	return result, a.setAudit(false)
}
