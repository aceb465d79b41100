package consensus

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/restored"
)

func stateWith(t *testing.T, rows ...any) *state.Store {
	t.Helper()
	store := stateWithServers(t, map[string]string{"a": "key"})
	tx := store.Begin()
	for _, row := range rows {
		tx.Put(row)
	}
	must(t, tx.Commit())
	store.Publish()
	return store
}

func userWith(name string, role provisionrv1.Role) *provisionrv1.User {
	return &provisionrv1.User{Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.UserSpec{Role: role}}
}

// Safeguard: A restore gives no user or token its access back, and leaves an admin.
func TestRestoreGivesNoAccessBack(t *testing.T) {
	const admin, viewer = provisionrv1.Role_ROLE_ADMIN, provisionrv1.Role_ROLE_VIEWER
	token := &provisionrv1.Token{Metadata: &provisionrv1.Metadata{Name: "leaked"}, User: "demoted", SecretSha256: []byte{1}}
	// After the snapshot, one admin was deleted, another was demoted and lost a token, and a third was created.
	saved := stateWith(t, userWith("deleted", admin), userWith("demoted", admin), token)
	s, _, err := simulateRestore(t, stateWith(t, userWith("demoted", viewer), userWith("new", admin)), saved)
	must(t, err)
	if !s.User("deleted").GetSpec().GetDisabled() || isAdmin(s.User("demoted")) || !isAdmin(s.User("new")) || s.Token("leaked") != nil {
		t.Errorf("users %v, token %v; want only new as an enabled admin, and no token", slices.Collect(s.Users()), s.Token("leaked"))
	}
	if revived := s.Cluster().GetRecovery().GetRevived(); len(revived) != 1 || revived[0].GetName() != "deleted" {
		t.Errorf("revived = %v, want only the deleted user", revived)
	}
}

// Safeguard: A restored cluster deletes nothing until it is resumed with the differences that are on record.
func TestRecoveryRefusesDeletionsUntilResumed(t *testing.T) {
	store := stateWith(t, userWith("ann", provisionrv1.Role_ROLE_ADMIN))
	must(t, BeginRecovery(store, nil, nil))
	do := func(c *raftlogv1.Command) error {
		return amend(store, &provisionrv1.Caller{Kind: "server"}, []*raftlogv1.Command{c})
	}
	resume := func(fingerprint string) error {
		return do(&raftlogv1.Command{Kind: &raftlogv1.Command_EndRecovery{EndRecovery: &raftlogv1.EndRecovery{Fingerprint: fingerprint}}})
	}
	deletion := &raftlogv1.Command{Kind: &raftlogv1.Command_DeleteInstance{DeleteInstance: &raftlogv1.DeleteInstance{Id: "m-1"}}}
	if err := do(deletion); err == nil || !strings.Contains(err.Error(), state.RecoveryWait) {
		t.Errorf("a deletion: %v, want it refused because of the recovery", err)
	}
	// To resume, an operator confirms a list of differences between the snapshot and the real machines, identified by its fingerprint.
	// A difference that is found after the list was shown invalidates the confirmation.
	shown := restored.Fingerprint(store.Read())
	more := &raftlogv1.RecordRecovery{Incarnation: 1, Differences: []*provisionrv1.RecoveryDifference{{Name: "db-1", Loss: true}}}
	must(t, do(&raftlogv1.Command{Kind: &raftlogv1.Command_RecordRecovery{RecordRecovery: more}}))
	if err := resume(shown); !errs.Is(err, errs.Conflict) {
		t.Errorf("resuming with an outdated list: %v, want Conflict", err)
	}
	must(t, resume(restored.Fingerprint(store.Read())))
	if store.Read().Recovering() {
		t.Error("the cluster has not resumed")
	}
}

// Safeguard: A restore after the loss of all servers ends the join tokens and SSH certificates that it cannot suspend.
func TestRestoreWithoutServersEndsJoinTokensAndSSHCertificates(t *testing.T) {
	ann := userWith("ann", provisionrv1.Role_ROLE_ADMIN)
	store := stateWithServers(t, map[string]string{"a": "key"}, "a")
	tx := store.Begin()
	tx.Put(ann)
	tx.Put(&raftlogv1.JoinToken{Id: "server"})
	must(t, tx.Commit())
	store.Publish()
	issued, _ := store.Read().NextSSHRevocation(ann)
	must(t, BeginRecovery(store, nil, nil))
	if s := store.Read(); s.JoinToken("server") != nil || s.Revocation(issued.GetId()) == nil {
		t.Errorf("join token %v, revocations %v; want no token, and %s", s.JoinToken("server"), slices.Collect(s.Revocations()), issued.GetId())
	}
}

// With the snapshot's takeover, the cluster would be older than its agents remember, and they would stop it.
func TestRestoreIntoARunningClusterKeepsItsTakeover(t *testing.T) {
	running, saved := stateWith(t), stateWith(t)
	must(t, setTakeover(running, &provisionrv1.Takeover{Id: 2, Confirmed: timestamppb.Now()}))
	must(t, setTakeover(saved, &provisionrv1.Takeover{Id: 1}))
	s, _, err := simulateRestore(t, running, saved)
	must(t, err)
	if s.Cluster().GetTakeover().GetId() != 2 || state.Unconfirmed(s.Cluster()) {
		t.Errorf("takeover = %v, want the confirmed one of the running cluster", s.Cluster().GetTakeover())
	}
}

// A restore warns about workflow runs that are unfinished and missing from the snapshot. Of the three runs, saved-1 is in the snapshot
// and ended-1 has finished.
func TestRestoreNamesTheUnfinishedRunsThatItForgets(t *testing.T) {
	run := func(name string, ended *timestamppb.Timestamp) *provisionrv1.WorkflowRun {
		return &provisionrv1.WorkflowRun{Metadata: &provisionrv1.Metadata{Name: name, Uid: name}, Ended: ended}
	}
	running := stateWith(t, run("saved-1", nil), run("ended-1", timestamppb.Now()), run("slow-1", nil))
	s, _, err := simulateRestore(t, running, stateWith(t, run("saved-1", nil)))
	must(t, err)
	if got := s.Cluster().GetRecovery().GetRevived(); len(got) != 1 || got[0].GetKind() != "forgotten run" || got[0].GetName() != "slow-1" {
		t.Errorf("the restore names %v, want only the forgotten run slow-1", got)
	}
}

func TestRestoreNamesTheProtectionThatItLifts(t *testing.T) {
	pool := func(name string, protect bool) *provisionrv1.Pool {
		return &provisionrv1.Pool{
			Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.PoolSpec{Safety: &provisionrv1.Safety{Protect: protect}},
		}
	}
	s, _, err := simulateRestore(t, stateWith(t, pool("db", true), pool("web", true)), stateWith(t, pool("db", false), pool("web", true)))
	must(t, err)
	if got := s.Cluster().GetRecovery().GetRevived(); len(got) != 1 || got[0].GetKind() != "protection" || got[0].GetName() != "db" {
		t.Errorf("the restore names %v, want only the protection of db", got)
	}
}

// A restore uses allowsMore to detect that the snapshot would give a user more permissions. Each grant below is wider than a plain
// limit of five machines: it has no limit, a higher limit, or an extra permission.
func TestRestoreWidensNoGrant(t *testing.T) {
	granted := func(g *provisionrv1.Grant) *provisionrv1.User {
		g.Role = provisionrv1.Role_ROLE_OPERATOR
		return &provisionrv1.User{Spec: &provisionrv1.UserSpec{Grants: []*provisionrv1.Grant{g}}}
	}
	limit, names := new(uint32(5)), []string{"web"}
	narrow := granted(&provisionrv1.Grant{MaxMachines: limit})
	for _, wide := range []*provisionrv1.Grant{
		{}, {MaxMachines: new(uint32(6))}, {MaxMachines: limit, Owner: true}, {MaxMachines: limit, Secrets: names},
		{MaxMachines: limit, Names: names}, {MaxMachines: limit, Providers: names}, {MaxMachines: limit, Networks: names},
	} {
		if !allowsMore(granted(wide), narrow) || allowsMore(narrow, granted(wide)) {
			t.Errorf("the grant {%v} does not count as wider", wide)
		}
	}
}
