package fsm

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
)

// secret returns a revision of a secret whose ciphertext is text, supposedly encrypted with the data key of the given number.
func secret(name string, revision, key uint64, text string) *provisionrv1.Secret {
	return &provisionrv1.Secret{Metadata: &provisionrv1.Metadata{Name: name}, Revision: revision, KeyVersion: key, Ciphertext: []byte(text)}
}

func putSecret(s *provisionrv1.Secret) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_PutSecret{PutSecret: &raftlogv1.PutSecret{Secret: s, Uid: "u-1"}}}
}

// putDataKeys returns a command that stores the record of the cluster's data keys, which encrypt secrets. For example, putDataKeys(3,
// 1, 2, s) stores version 3 of the record, with the keys 1 to 2, together with the re-encrypted secret s.
func putDataKeys(version, oldest, newest uint64, secrets ...*provisionrv1.Secret) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_PutSealedKey{PutSealedKey: &raftlogv1.PutSealedKey{
		Key: &raftlogv1.SealedKey{Version: version, Oldest: oldest, Newest: newest}, Secrets: secrets}}}
}

func TestSecrets(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustRefuse(errs.Conflict, putSecret(secret("db", 2, 1, "two"))) // The first revision must be 1.
	w.mustRefuse(errs.Conflict, putSecret(secret("db", 1, 2, "one"))) // The current data key is 1.
	w.mustRefuse(errs.Invalid, putSecret(secret("db", 1, 1, "")))
	w.mustRefuse(errs.Invalid, putSecret(secret("Bad name", 1, 1, "one")))
	w.mustRefuse(errs.Invalid, putSecret(secret("db", 1, 1, strings.Repeat("x", rules.MaxCiphertext+1))))
	w.mustApply(putSecret(secret("db", 1, 1, "one")))
	w.mustRefuse(errs.Conflict, putSecret(secret("db", 1, 1, "again"))) // Revision 1 exists.
	w.mustApply(putSecret(secret("db", 2, 1, "two")))
	got := w.store.Read().Secret("db")
	if got.GetRevision() != 2 || string(got.GetCiphertext()) != "two" || got.GetMetadata().GetUid() != "u-1" || got.GetMetadata().GetGeneration() != 2 {
		t.Errorf("secret = %v, want revision and generation 2, the second value and UID u-1", got)
	}
	if e := w.lastEvent(); e.GetReason() != "SecretChanged" || strings.Contains(e.GetMessage(), "two") || e.GetCaller().GetName() != "tester" {
		t.Errorf("event = %v, want SecretChanged by tester, without the value", e)
	}
	// Secrets have their own command, and cannot be applied like other objects.
	w.mustRefuse(errs.Invalid, put(&provisionrv1.Object{Kind: &provisionrv1.Object_Secret{Secret: secret("x", 1, 1, "x")}}))
}

// Safeguard: A secret that is in use cannot be deleted.
func TestSecretInUse(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(putSecret(secret("db", 1, 1, "one")))
	p := pool("a", 1)
	p.GetPool().Spec.Files = []*provisionrv1.File{
		{Path: "/a", Template: new(`{{ if false }}{{ secret "db" }}{{ end }}`)}, {Path: "/b", Secret: "not-yet"},
	}
	w.mustApply(put(p))
	w.mustRefuse(errs.Conflict, remove("secrets", "db"))
	w.mustRefuse(errs.NotFound, remove("secrets", "not-yet"))
	w.mustApply(put(pool("a", 1)))
	w.mustApply(remove("secrets", "db"))
	if w.store.Read().Secret("db") != nil || w.lastEvent().GetMessage() != "secret db was deleted" {
		t.Errorf("event = %v, want the secret deleted and an event that says so", w.lastEvent())
	}
	w.mustRefuse(errs.NotFound, remove("secrets", "db"))
	// Machines may remember revision 1, so a new secret with the same name continues the numbering.
	if left := w.store.Read().LastSecret("db"); len(left.GetCiphertext()) > 0 || left.GetRevision() != 1 {
		t.Errorf("tombstone = %v, want revision 1 without a value", left)
	}
	w.mustRefuse(errs.Conflict, putSecret(secret("db", 1, 1, "other")))
	w.mustApply(putSecret(secret("db", 2, 1, "other")))
	if got := w.store.Read().Secret("db"); got.GetMetadata().GetGeneration() != 1 || got.GetMetadata().GetDeleted() != nil {
		t.Errorf("secret = %v, want generation 1 and not deleted", got)
	}
	w.mustApply(remove("secrets", "db"))
	w.mustApply(putDataKeys(2, 2, 2)) // a deleted secret's tombstone needs no key
	before := w.snapshot()
	if err := w.fsm.Restore(bytes.NewReader(before)); err != nil || !bytes.Equal(before, w.snapshot()) || w.store.Read().LastSecret("db").GetRevision() != 2 {
		t.Errorf("restored: %v; want an identical snapshot with the tombstone at revision 2", err)
	}
}

// An old data key can be dropped only after every secret has been encrypted with a newer one.
func TestDataKeyLeavesNoSecretBehind(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	for _, name := range []string{"a", "b", "c"} {
		w.mustApply(putSecret(secret(name, 1, 1, "old")))
	}
	// Sealing the key for another server does not change the data keys.
	w.mustApply(putDataKeys(2, 1, 1))
	w.mustRefuse(errs.Conflict, putDataKeys(3, 2, 2))                                                     // All secrets still need key 1.
	w.mustRefuse(errs.Conflict, putDataKeys(3, 2, 2, secret("a", 1, 2, "new"), secret("b", 1, 2, "new"))) // c still needs key 1.
	w.mustRefuse(errs.Conflict, putDataKeys(3, 1, 2, secret("a", 2, 2, "new")))                           // a has no revision 2.
	w.mustRefuse(errs.Conflict, putDataKeys(3, 1, 2, secret("d", 1, 2, "new")))                           // d does not exist.
	w.mustRefuse(errs.Invalid, putDataKeys(3, 1, 2, secret("a", 1, 1, "new")))                            // a does not use the newest key.
	w.mustRefuse(errs.Invalid, putDataKeys(3, 3, 2))                                                      // The oldest key is after the newest.
	// A sealed key written at feature level 2 does not list its data keys.
	w.mustRefuse(errs.Conflict, putDataKeys(3, 0, 0))
	w.mustApply(putDataKeys(3, 1, 2, secret("a", 1, 2, "new")))
	w.mustRefuse(errs.Conflict, putSecret(secret("d", 1, 1, "old"))) // A new secret must use key 2.
	w.mustRefuse(errs.Conflict, putDataKeys(4, 2, 2))                // b and c still need key 1.
	w.mustApply(putDataKeys(4, 1, 2, secret("b", 1, 2, "new"), secret("c", 1, 2, "new")))
	w.mustApply(putDataKeys(5, 2, 2))
	for s := range w.store.Read().Secrets() {
		if string(s.GetCiphertext()) != "new" || s.GetKeyVersion() != 2 || s.GetRevision() != 1 || s.GetMetadata().GetGeneration() != 1 {
			t.Errorf("secret = %v, want it re-encrypted with key 2, at revision and generation 1", s)
		}
	}
}

// A certificate authority has a known purpose ("" for TLS) that never changes, and only one SSH authority is active at a time.
func TestAuthorityPurpose(t *testing.T) {
	w := newCluster(t)
	authority := func(id byte, purpose, state string) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_PutAuthority{PutAuthority: &raftlogv1.PutAuthority{Authority: &raftlogv1.Authority{
			Id: string(bytes.Repeat([]byte{id}, 64)), State: state, Purpose: purpose}}}}
	}
	w.mustApply(authority('a', "", "active"))
	w.mustRefuse(errs.Invalid, authority('b', "code", "active"))
	w.mustRefuse(errs.Conflict, authority('a', "ssh", "active"))
	w.mustApply(authority('b', "ssh", "active"))
	w.mustRefuse(errs.Conflict, authority('c', "ssh", "active"))
	w.mustApply(authority('c', "ssh", "prepared"))
	w.mustApply(authority('b', "ssh", "retired"))
	w.mustApply(authority('c', "ssh", "active"))
}

func beginReboot(id, boot string, in time.Duration, w *fixture) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_BeginReboot{BeginReboot: &raftlogv1.BeginReboot{
		Id: id, BootId: boot, Reason: "a new kernel", Deadline: timestamppb.New(start.Add(time.Duration(w.index)*time.Second + in))}}}
}

func booted(id, boot string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{
		Id: id, Agent: &provisionrv1.AgentStatus{BootId: boot}}}}
}

// A new boot ID does not end a reboot until the agent has also checked the machine, which it reports with a non-empty ProvenHash.
func TestRebootLastsUntilTheFirstProofs(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 1)))
	w.addReadyMachine("m-1", "a", 1)
	w.mustApply(booted("m-1", "b1"))
	w.mustApply(beginReboot("m-1", "b1", time.Minute, w))
	for _, proven := range []string{"", "abc"} {
		report := booted("m-1", "b2")
		report.GetReportMachine().Agent.ProvenHash = &proven
		w.mustApply(report)
		if got := w.store.Read().Machine("m-1").GetStatus().GetReboot(); (got == nil) != (proven != "") {
			t.Errorf("with the proven hash %q, the reboot is %v; want it to end only with a hash", proven, got)
		}
	}
}

func TestReboot(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 1)))
	w.addReadyMachine("m-1", "a", 1)
	w.mustApply(booted("m-1", "b1"))
	reboot := func() *provisionrv1.Reboot { return w.store.Read().Machine("m-1").GetStatus().GetReboot() }
	w.mustRefuse(errs.NotFound, beginReboot("m-2", "b1", time.Minute, w))
	w.mustRefuse(errs.Conflict, beginReboot("m-1", "b0", time.Minute, w)) // an outdated boot ID
	w.mustRefuse(errs.Invalid, beginReboot("m-1", "b1", 0, w))            // a deadline in the past
	w.mustApply(beginReboot("m-1", "b1", time.Minute, w))
	w.mustRefuse(errs.Conflict, beginReboot("m-1", "b1", time.Minute, w)) // already rebooting
	w.mustApply(booted("m-1", "b1"))
	if reboot().GetBootId() != "b1" || reboot().GetReason() != "a new kernel" {
		t.Fatalf("reboot = %v, want it pending for boot b1", reboot())
	}
	w.mustApply(booted("m-1", "b2"))
	if reboot() != nil || w.lastEvent().GetReason() != "RebootDone" {
		t.Fatalf("reboot %v after %v, want none after RebootDone", reboot(), w.lastEvent())
	}
	if last := w.store.Read().Machine("m-1").GetStatus().GetLastReboot(); last.GetBootId() != "b1" {
		t.Errorf("last reboot = %v, want boot ID b1", last)
	}
	// A reboot that misses its deadline is cleared by the next phase update or the next attempt to reboot.
	w.mustApply(beginReboot("m-1", "b2", 2*time.Second, w))
	w.mustApply(toPhase("m-1", unreachable, ready))
	w.mustApply(toPhase("m-1", unreachable, unreachable))
	if reboot() != nil {
		t.Fatalf("overdue reboot = %v, want none", reboot())
	}
	w.mustApply(beginReboot("m-1", "b2", 2*time.Second, w))
	w.mustApply(put(pool("b", 1)))
	w.mustApply(beginReboot("m-1", "b2", time.Minute, w))
	w.terminate("m-1", unreachable)
	if reboot() != nil {
		t.Errorf("reboot of a terminated machine = %v, want none", reboot())
	}
}

// Of two reboots that were decided at the same time, the second is refused.
// Safeguard: Concurrent reboots stay within maxUnavailable.
func TestRebootsKeepTheBudget(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 2)))
	for i, id := range []string{"m-1", "m-2"} {
		w.addReadyMachine(id, "a", uint32(i+1))
		w.mustApply(booted(id, "b"))
	}
	w.mustApply(beginReboot("m-1", "b", time.Minute, w))
	w.mustRefuse(errs.Conflict, beginReboot("m-2", "b", time.Minute, w))
	w.mustApply(booted("m-1", "b2"))
	w.mustApply(beginReboot("m-2", "b", time.Minute, w))
}

// A secret that the newest spec has dropped cannot be deleted while a machine still has the earlier spec.
func TestSecretIsKeptForMachinesAheadOfARollout(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(putSecret(secret("db", 1, 1, "one")))
	p := pool("a", 1)
	p.GetPool().Spec.Files = []*provisionrv1.File{{Path: "/a", Secret: "db"}}
	w.mustApply(put(p))
	w.addReadyMachine("m-1", "a", 1)
	w.proveMachine("m-1")
	w.mustApply(put(pool("a", 1)))
	w.mustRefuse(errs.Conflict, remove("secrets", "db"))
}

func TestSecretIsKeptForAWorkflow(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(putSecret(secret("db", 1, 1, "one")))
	for _, step := range []*provisionrv1.WorkflowStep{
		{Call: &provisionrv1.HttpCall{Secret: "db"}},
		{Rundeck: &provisionrv1.RundeckJob{Token: "db"}},
		{Machines: &provisionrv1.MachineWork{Undo: []*provisionrv1.MachineStep{{Secrets: map[string]string{"PASSWORD": "db"}}}}},
	} {
		w.mustApply(put(&provisionrv1.Object{Kind: &provisionrv1.Object_Workflow{Workflow: &provisionrv1.Workflow{
			Metadata: &provisionrv1.Metadata{Name: "backup"}, Spec: &provisionrv1.WorkflowSpec{Steps: []*provisionrv1.WorkflowStep{step}},
		}}}))
		w.mustRefuse(errs.Conflict, remove("secrets", "db"))
	}
	w.mustApply(remove("workflows", "backup"))
	w.mustApply(remove("secrets", "db"))
}
