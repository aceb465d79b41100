package console

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/findings"
	"github.com/provisionr/provisionr/internal/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/notify"
)

const (
	// maxMachineConcerns bounds the machines of one pool that are named as needing a person.
	maxMachineConcerns = 3
	// A machine counts as slow after waiting this long for its provider or for its proofs, or after slowBoot for its agent.
	slowStep = time.Minute
	slowBoot = 5 * time.Minute
)

// A concern is something that needs a person.
type concern struct {
	State, Title, Detail string
	Since                *timestamppb.Timestamp
	// URL leads to the explanation, and identifies the concern.
	URL string
	// Failure, if set, comes before the title and replaces the detail.
	Failure *provisionrv1.SlotFailure
}

// clusterConcerns returns the concerns that belong to no pool: approvals first, then stopped runs, failing workflows, servers and targets.
func (r *request) clusterConcerns(ctx context.Context, events []*provisionrv1.Event) ([]concern, error) {
	if !r.may(provisionrv1.WorkflowService_ListWorkflowRuns_FullMethodName, "") {
		return nil, nil
	}
	runs, errRuns := r.workflows.ListWorkflowRuns(ctx, &provisionrv1.ListWorkflowRunsRequest{Active: true, Limit: maxRuns, Consistency: local})
	members, errMembers := r.cluster.ListMembers(ctx, &provisionrv1.ListMembersRequest{})
	workflows, errWorkflows := r.workflows.ListWorkflows(ctx, &provisionrv1.ListWorkflowsRequest{Consistency: local})
	var approvals, others []concern
	for _, run := range runs.GetRuns() {
		c := concern{State: run.GetState(), Detail: run.GetReason(), Since: run.GetSince(), URL: "/runs/" + nameOf(run)}
		if shown := openGate(run).GetShown(); len(shown) > 0 {
			c.Title, c.Detail = "Run "+nameOf(run)+" needs approval", shown[0]
			approvals = append(approvals, c)
		} else if c.State == runstate.Paused {
			c.Title = "Run " + nameOf(run) + " is paused"
			others = append(others, c)
		}
	}
	all := slices.Concat(approvals, others, workflowConcerns(workflows.GetWorkflows()), memberConcerns(members.GetMembers()), targetConcerns(events))
	return all, cmp.Or(errRuns, errMembers, errWorkflows)
}

// targetConcerns returns the notification targets that fail, and so cannot say so themselves.
func targetConcerns(events []*provisionrv1.Event) (concerns []concern) {
	for _, f := range notify.FailingTargets(slices.Values(events), time.Now()) {
		concerns = append(concerns, concern{
			State: "failing", Title: "Notifications do not reach " + f.Target, Since: f.Since, URL: "/events?q=" + url.QueryEscape(f.Target),
			Detail: "Mend it and run " + command("cluster test-notice") + ". Last: " + f.Latest,
		})
	}
	return concerns
}

func memberConcerns(members []*provisionrv1.MemberStatus) []concern {
	var concerns []concern
	for _, m := range members {
		name := nameOf(m.GetMember())
		add := func(state, what, detail string) {
			concerns = append(concerns, concern{State: state, Title: "Server " + name + " " + what, Detail: detail, URL: "/cluster#server-" + name})
		}
		switch {
		case m.GetHealth() == "unreachable":
			add("unreachable", "does not answer", "Start it again or, if it is lost, run: "+command("cluster remove", name))
		case m.GetFault() != "":
			add("failing", "cannot write", m.GetFault())
		case m.GetAuditError() != "":
			add("failing", "cannot write its audit trail", m.GetAuditError())
		case m.GetBackupError() != "":
			add("failing", "cannot take backups", m.GetBackupError())
		}
	}
	return concerns
}

// poolConcerns returns what needs a person in a pool. The rollout may be nil.
func poolConcerns(pool *provisionrv1.Pool, rollout *provisionrv1.RolloutStatus, machines []*provisionrv1.Machine, now time.Time) []concern {
	name := nameOf(pool)
	var concerns, warnings []concern
	// A large pool queues for its provider's rate limit, which needs no person as long as launches succeed.
	advancing := slices.ContainsFunc(machines, func(m *provisionrv1.Machine) bool {
		return m.GetStatus().GetProviderId() != "" && now.Sub(m.GetStatus().GetLaunchedAt().AsTime()) < slowBoot
	})
	for _, m := range machines {
		if advancing && m.GetStatus().GetPhase() <= provisionrv1.Phase_PHASE_LAUNCHING {
			continue
		}
		s, slot, url := m.GetStatus(), m.GetSpec().GetSlot(), "/machines/"+nameOf(m)
		if state, what, detail := machineTrouble(m, now); state != "" {
			since := cmp.Or(s.GetFailure().GetSince(), s.GetSince())
			concerns = append(concerns, concern{state, slot + " " + what, detail, since, url, findings.OnSlot(slot, s.GetFailure())})
		} else if len(s.GetWarnings()) > 0 && !findings.Leaves(m) {
			first := s.GetWarnings()[0]
			warnings = append(warnings, concern{"warning", slot + " stays in service", "", first.GetSince(), url, findings.OnSlot(slot, first)})
		}
	}
	concerns = append(concerns, warnings...)
	status := pool.GetStatus()
	unexplained := status.GetState() == "degraded" && len(concerns) == len(warnings) && !waitsForPerson(rollout)
	if more := len(concerns) - maxMachineConcerns; more > 1 {
		rest := concern{State: concerns[maxMachineConcerns].State, URL: "/pools/" + name + "?phase=" + notReady}
		rest.Title = fmt.Sprintf("%d more machines of %s need attention", more, name)
		concerns = append(concerns[:maxMachineConcerns], rest)
	}
	if state := rollout.GetState(); waitsForPerson(rollout) {
		title := "The rollout of " + name + " is " + state
		stopped := concern{state, title, rollout.GetReason(), rollout.GetStateSince(), "/pools/" + name + "/rollout", rollout.GetFailure()}
		concerns = slices.Insert(slices.DeleteFunc(concerns, showing(stopped.Failure)), 0, stopped)
	}
	if unexplained {
		degraded := concern{State: "degraded", Title: "Pool " + name + " is degraded", Detail: status.GetMessage(), URL: "/pools/" + name + "/proofs"}
		concerns = slices.Insert(concerns, 0, degraded)
	}
	return concerns
}

// showing selects the concerns that show a failure, so that a page need not repeat it.
func showing(f *provisionrv1.SlotFailure) func(concern) bool {
	return func(c concern) bool {
		return c.Failure.GetSlot() == f.GetSlot() && findings.Alike(c.Failure.GetFailure(), f.GetFailure())
	}
}

// machineTrouble says what is wrong with a machine. The state is empty if nothing is.
func machineTrouble(m *provisionrv1.Machine, now time.Time) (state, what, detail string) {
	s := m.GetStatus()
	switch phase, age := s.GetPhase(), now.Sub(s.GetSince().AsTime()); {
	case phase == provisionrv1.Phase_PHASE_FAILED:
		return "failed", "failed to start", s.GetReason()
	case findings.Leaves(m), s.GetReboot() != nil, s.GetHold() != nil && s.GetQuarantined() == "":
		// It is out of service on purpose.
	case s.GetQuarantined() != "":
		return "quarantined", "is no longer trusted", s.GetQuarantined()
	case s.GetStillServes():
		return "unreachable", "does not answer; " + findings.StillServes, s.GetReason()
	case phase == provisionrv1.Phase_PHASE_UNREACHABLE:
		return "unreachable", "does not answer", s.GetReason()
	case s.GetTurn() != nil && s.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_STARTING:
		// It has until the deadline of its turn.
	case s.GetAgent().GetFailed():
		return "failing", "cannot converge", s.GetAgent().GetMessage()
	case phase == provisionrv1.Phase_PHASE_DEGRADED:
		return "degraded", "fails a proof", s.GetReason()
	case phase <= provisionrv1.Phase_PHASE_LAUNCHING && age > slowStep,
		phase <= provisionrv1.Phase_PHASE_JOINING && age > slowBoot,
		phase == provisionrv1.Phase_PHASE_CONVERGING && s.GetAgent().GetConverged() && age > slowStep:
		return "slow", "is still " + word(phase), s.GetReason()
	}
	return "", "", ""
}
