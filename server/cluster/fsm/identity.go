package fsm

import (
	"cmp"
	"fmt"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// bindKey binds a machine to the first agent key that presents its join token, and records that key's certificate. A second key
// quarantines the machine; this is the only refusal that changes the state.
func (a *applier) bindKey(c *raftlogv1.BindKey) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return errs.New(errs.Denied, "machine %s is not known", clip(c.GetId(), maxName))
	}
	s := m.Status
	slot := m.GetSpec().GetSlot()
	switch phase := s.GetPhase(); {
	case c.GetKeyFingerprint() == "":
		return errs.New(errs.Invalid, "no key to bind %s to", slot)
	case s.GetQuarantined() != "":
		return errs.New(errs.Denied, "%s (%s) is quarantined: %s", slot, c.GetId(), s.GetQuarantined()).WithHint("delete the machine; its pool replaces it")
	case phase == provisionrv1.Phase_PHASE_PENDING || phase == provisionrv1.Phase_PHASE_TERMINATING || phase == provisionrv1.Phase_PHASE_GONE:
		return errs.New(errs.Denied, "%s (%s) is %s: it may not join", slot, c.GetId(), state.PhaseName(phase))
	case c.GetAttempt() != s.GetAttempt():
		return errs.New(errs.Denied, "the token of %s (%s) is of launch attempt %d, the current one is %d", slot, c.GetId(), c.GetAttempt(), s.GetAttempt())
	}
	key := clip(c.GetKeyFingerprint(), 128)
	serial := clip(c.GetCertificateSerial(), 128)
	switch s.GetKeyFingerprint() {
	// The same agent has repeated its join or renewed its certificate.
	case key:
		if serial == "" || serial == s.GetCertificateSerial() {
			return nil
		}
		s.CertificateSerial = serial
		a.Put(m)
		return nil
	case "":
		s.KeyFingerprint, s.CertificateSerial = key, serial
		a.Put(m)
		a.record(event.MachineJoined.New(m, fmt.Sprintf("the agent of %s joined", slot)))
		return nil
	}
	a.putQuarantined(m, "a second key used its join token")
	a.commitOnError = true
	return errs.New(errs.Denied, "%s (%s) is bound to another key and is quarantined now", slot, c.GetId()).
		WithHint("a machine was cloned, or its user-data leaked: delete the machine; its pool replaces it")
}

func (a *applier) quarantine(id, reason string) *errs.Error {
	m, err := a.editMachine(id)
	if err != nil {
		return err
	}
	if m.GetStatus().GetQuarantined() == "" {
		a.putQuarantined(m, cmp.Or(clip(reason, maxDetail), "no reason was given"))
	}
	return nil
}

// putQuarantined stores a machine as quarantined, which takes it out of its pool's shared DNS names.
func (a *applier) putQuarantined(m *provisionrv1.Machine, reason string) {
	m.Status.Quarantined = reason
	a.Put(m)
	s := m.GetStatus()
	a.dnsChanged = a.dnsChanged || s.GetPhase() == provisionrv1.Phase_PHASE_READY || s.GetStillServes() || s.GetLastResort()
	a.record(event.MachineQuarantined.New(m, fmt.Sprintf("%s is quarantined: %s", m.GetSpec().GetSlot(), reason)))
}

// sessionSeen invalidates the join token once the agent has shown that it holds the key.
func (a *applier) sessionSeen(c *raftlogv1.SessionSeen) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	if key := m.GetStatus().GetKeyFingerprint(); key == "" || key != c.GetKeyFingerprint() {
		return errs.New(errs.Denied, "machine %s is bound to another key", c.GetId())
	}
	if m.GetStatus().GetSessionSeen() {
		return nil
	}
	m.Status.SessionSeen = true
	a.Put(m)
	if t := a.JoinToken(c.GetId()); state.IsMachineToken(t) && a.AdoptionToken(c.GetId()) == nil {
		a.EndJoinToken(t) // It comes from a replaced join key, which was accepted only for this launch.
	}
	a.record(event.MachineConnected.New(m, fmt.Sprintf("the agent of %s is connected", m.GetSpec().GetSlot())))
	return nil
}
