package attention

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// A machine counts as slow after waiting this long for its provider or for its proofs, or after slowBoot for its agent.
	slowStep = time.Minute
	slowBoot = 5 * time.Minute
)

// Stopped reports whether a rollout waits for a person.
func Stopped(s *provisionrv1.RolloutStatus) bool {
	return s.GetAsks() || s.GetState() == "halted" || s.GetState() == "paused"
}

// Calm reports whether a pool's status shows that none of its machines is a concern, so that they need not be read.
func Calm(pool *provisionrv1.Pool) bool {
	s := pool.GetStatus()
	return findings.Settled(s) && s.GetMessage() == "" && len(s.GetFailures()) == 0 && findings.UpToDate(s) == s.GetMachines()
}

// InPool returns the concerns of a pool: its own first, then those of its machines in their order, then their warnings. The rollout may
// be nil.
func InPool(pool *provisionrv1.Pool, rollout *provisionrv1.RolloutStatus, machines []*provisionrv1.Machine, now time.Time) []Concern {
	name, status := pool.GetMetadata().GetName(), pool.GetStatus()
	troubles, warnings := ofMachines(machines, now)
	concerns := slices.Concat(ofDifferences(pool), troubles, warnings)
	if run := status.GetBackups().GetFailedDrill(); run != "" {
		concerns = append(concerns, Concern{
			State: Warning, Title: "A drill of pool " + name + " has failed", Detail: "Its backups may be useless.",
			URL: "/runs/" + run, Command: "provisionr workflow show " + run,
		})
	}
	if status.GetBackups().GetOnOwnDisk() {
		concerns = append(concerns, ofOwnDisk(pool))
	}
	if end := pool.GetFleet().GetExpires(); findings.Expiring(pool) && end.AsTime().Before(now) {
		concerns = slices.Insert(concerns, 0, Concern{
			State: Warning, Title: "The ttl of pool " + name + " has passed", Since: end,
			Detail: "It is deleted soon after its pause or hold ends. To keep it, change or remove spec.ttl.",
			URL:    "/pools/" + name, Command: "provisionr edit pool " + name,
		})
	}
	lock := status.GetPackageLock()
	if lock.GetFailure() != "" && !lock.GetPending() {
		concerns = append(concerns, Concern{
			State: Warning, Title: "The automatic upgrades of pool " + name + " fail", Detail: lock.GetFailure(),
			URL: "/pools/" + name, Command: "provisionr lock update " + name + " --dry-run",
		})
	}
	switch {
	case Stopped(rollout):
		stopped := Concern{
			State: rollout.GetState(), Title: "The rollout of " + name + " is " + rollout.GetState(), Detail: rollout.GetReason(),
			Since: rollout.GetStateSince(), URL: "/pools/" + name + "/rollout", Failure: rollout.GetFailure(), Command: "provisionr rollout status " + name,
		}
		if remedies := rollout.GetRemedies(); len(remedies) > 0 {
			stopped.Command = remedies[0].GetCommand()
		}
		return slices.Insert(slices.DeleteFunc(concerns, func(c Concern) bool { return c.Shows(stopped.Failure) }), 0, stopped)
	case lock.GetFailure() != "" && lock.GetPending():
		return slices.Insert(concerns, 0, Concern{
			State: "degraded", Title: "The packages of pool " + name + " cannot be resolved", Detail: lock.GetFailure(),
			URL: "/pools/" + name + "/rollout", Command: "provisionr rollout status " + name,
		})
	case status.GetState() == "degraded" && len(troubles) == 0:
		return slices.Insert(concerns, 0, Concern{
			State: "degraded", Title: "Pool " + name + " is degraded", Detail: status.GetMessage(),
			URL: "/pools/" + name + "/proofs", Command: "provisionr verify " + name,
		})
	}
	return concerns
}

// ofOwnDisk returns the warning for a pool whose repository is a directory on its machines.
func ofOwnDisk(pool *provisionrv1.Pool) Concern {
	name := pool.GetMetadata().GetName()
	c := Concern{
		State: Warning, Title: "The backups of pool " + name + " are in a directory on its machines",
		Detail: "Unless other storage is mounted there, they are lost with the machines. Use a repository elsewhere.",
		URL:    "/pools/" + name, Command: "provisionr backup default --move " + name,
	}
	if b := pool.GetSpec().GetBackups(); b.GetRepository() != "" || b.GetSecret() != "" {
		c.Command = "provisionr edit pool " + name
	}
	return c
}

// ofDifferences returns a warning for each difference between a pool's machines that a person can remove.
func ofDifferences(pool *provisionrv1.Pool) (warnings []Concern) {
	const shownDetails = 3
	for _, d := range pool.GetStatus().GetDifferences() {
		if d.Expected {
			continue
		}
		detail := strings.Join(d.Details[:min(len(d.Details), shownDetails)], "; ")
		if len(d.Details) > shownDetails {
			detail += "; and more"
		}
		warnings = append(warnings, Concern{
			State: Warning, Title: d.Summary, Detail: detail, Command: d.Command,
			URL: "/pools/" + pool.GetMetadata().GetName() + "/proofs#different-" + d.Subject,
		})
	}
	return warnings
}

func ofMachines(machines []*provisionrv1.Machine, now time.Time) (troubles, warnings []Concern) {
	// A large pool queues for its provider's rate limit, which needs no person as long as launches succeed.
	advancing := slices.ContainsFunc(machines, func(m *provisionrv1.Machine) bool {
		return m.GetStatus().GetProviderId() != "" && now.Sub(m.GetStatus().GetLaunchedAt().AsTime()) < slowBoot
	})
	for _, m := range machines {
		s := m.GetStatus()
		if advancing && s.GetPhase() <= provisionrv1.Phase_PHASE_LAUNCHING && !waitsForPerson(s) {
			continue
		}
		if state, what, detail := machineTrouble(m, now); state != "" {
			if s.GetStillServes() && s.GetQuarantined() == "" {
				what += "; " + findings.StillServes
			} else if s.GetPhase() == provisionrv1.Phase_PHASE_DEGRADED && s.GetProvenGeneration() != 0 {
				what += "; it is out of service"
			}
			troubles = append(troubles, ofMachine(m, state, what, detail, s.GetFailure()))
		} else if !findings.Leaves(m) {
			for _, w := range s.GetWarnings() {
				warnings = append(warnings, ofMachine(m, Warning, "stays in service", "", w))
			}
		}
	}
	return troubles, warnings
}

func ofMachine(m *provisionrv1.Machine, state, what, detail string, f *provisionrv1.Failure) Concern {
	name := findings.Name(m)
	return Concern{
		State: state, Title: name + " " + what, Detail: detail, Since: cmp.Or(f.GetSince(), m.GetStatus().GetSince()),
		URL: "/machines/" + m.GetMetadata().GetName(), Failure: findings.OnSlot(name, f), Machine: name,
		Command: cmp.Or(f.GetCommand(), "provisionr describe machine "+name),
	}
}

// machineTrouble says what is wrong with a machine. The state is empty if nothing is.
func machineTrouble(m *provisionrv1.Machine, now time.Time) (state, what, detail string) {
	s := m.GetStatus()
	switch phase, age := s.GetPhase(), now.Sub(s.GetSince().AsTime()); {
	case phase == provisionrv1.Phase_PHASE_FAILED:
		return "failed", "failed to start", s.GetReason()
	case findings.Leaves(m), s.GetReboot() != nil && !findings.Stopped(m), s.GetHold() != nil && s.GetQuarantined() == "":
		// It is out of service on purpose.
	case s.GetQuarantined() != "":
		return "quarantined", "is no longer trusted", s.GetQuarantined()
	case findings.Stopped(m):
		return "unreachable", "has stopped", s.GetReason()
	case phase == provisionrv1.Phase_PHASE_UNREACHABLE:
		return "unreachable", "does not answer", s.GetReason()
	case s.GetTurn() != nil && s.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_STARTING:
		// It has until the deadline of its turn.
	case waitsForPerson(s):
		return "waiting", "cannot be launched", s.GetReason()
	case findings.Audits(s.GetFailure()):
		return "waiting", "only audits", ""
	case s.GetAgent().GetFailed():
		return "failing", "cannot apply its configuration", s.GetAgent().GetMessage()
	case phase == provisionrv1.Phase_PHASE_DEGRADED:
		return "degraded", "fails a proof", s.GetReason()
	case phase <= provisionrv1.Phase_PHASE_LAUNCHING && age > slowStep,
		phase <= provisionrv1.Phase_PHASE_JOINING && age > slowBoot,
		phase == provisionrv1.Phase_PHASE_CONVERGING && s.GetAgent().GetConverged() && age > slowStep:
		return "slow", "is still " + strings.ToLower(strings.TrimPrefix(phase.String(), "PHASE_")), s.GetReason()
	}
	return "", "", ""
}

// waitsForPerson reports whether a launch waits for a person. A wait that ends by itself advises no command.
func waitsForPerson(s *provisionrv1.MachineStatus) bool {
	return s.GetPhase() == provisionrv1.Phase_PHASE_PENDING && s.GetFailure().GetCommand() != ""
}
