package api

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// newClusterWithLeftovers returns a cluster in which the admin ann has created credentials and objects, for herself and for others, and
// has read sensitive data. Whatever of this outlasts her deletion is called her leftovers. The client is another admin's.
func newClusterWithLeftovers(t *testing.T) (*cluster, provisionrv1.AccessServiceClient) {
	c, ctx := withDefaultRepository(t), t.Context()
	c.putUser("ann", admin)
	ann := c.dial(c.cert(pki.User, "ann"), pki.DirectGRPC)
	must := func(_ any, err error) {
		t.Helper()
		c.must(err)
	}
	must(provisionrv1.NewManifestServiceClient(ann).Apply(ctx, &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{
		c.objectWith("User", "ci", "role: operator, oidc: {emails: [ann@example.com]}"),
		c.objectWith("Vpn", "office", "cidr: 10.200.0.0/24"),
		c.objectWith("VpnPeer", "laptop", "vpn: office, publicKey: "+strings.Repeat("B", 42)+"A="),
		c.objectWith("Workflow", "nightly", "steps: [{name: greet, tell: hello}]"),
	}}))
	key, err := pki.NewKey()
	c.must(err)
	csr, err := pki.NewCSR(key)
	c.must(err)
	access, servers := provisionrv1.NewAccessServiceClient(ann), provisionrv1.NewClusterServiceClient(ann)
	for _, user := range []string{"ann", "ci"} {
		must(access.CreateToken(ctx, &provisionrv1.CreateTokenRequest{Name: "for-" + user, User: user}))
		must(access.IssueCertificate(ctx, &provisionrv1.IssueCertificateRequest{User: user, Csr: csr}))
	}
	must(provisionrv1.NewSecretServiceClient(ann).PutSecret(ctx, &provisionrv1.PutSecretRequest{Name: "tsig", Value: []byte("known")}))
	must(servers.RevealRepository(ctx, &provisionrv1.RevealRepositoryRequest{Pool: "db"}))
	must(servers.CreateJoinToken(ctx, &provisionrv1.CreateJoinTokenRequest{}))
	saved, err := servers.SaveSnapshot(ctx, &provisionrv1.SaveSnapshotRequest{})
	c.must(err)
	must(saved.Recv())
	return c, provisionrv1.NewAccessServiceClient(c.dialAs(admin))
}

func TestLeftoversAreListedAfterTheUserIsGoneUntilTheyEnd(t *testing.T) {
	c, access := newClusterWithLeftovers(t)
	wantLeftoverKinds := func(want string) []*provisionrv1.Leftover {
		t.Helper()
		list, err := access.ListLeftovers(t.Context(), &provisionrv1.ListLeftoversRequest{User: "ann"})
		c.must(err)
		var kinds []string
		for _, l := range list.Leftovers {
			kinds = append(kinds, l.Kind)
		}
		if got := strings.Join(kinds, " "); got != want {
			t.Fatalf("the leftovers are %q, want %q", got, want)
		}
		return list.Leftovers
	}
	deleted, err := access.DeleteUser(t.Context(), &provisionrv1.DeleteUserRequest{Name: "ann"})
	c.must(err)
	if !strings.Contains(deleted.Note, "provisionr token delete for-ci") {
		t.Errorf("note = %q, want the command that deletes the token for-ci", deleted.Note)
	}
	left := wantLeftoverKinds("token certificate user sign-in vpn-peer secret repository snapshot workflow root changes")

	// Another admin replaces or revokes the token, the certificate, the secret and the sign-in setting, which removes them from the
	// list.
	_, err = access.DeleteToken(t.Context(), &provisionrv1.DeleteTokenRequest{Name: left[0].Name})
	c.must(err)
	_, err = access.CreateToken(t.Context(), &provisionrv1.CreateTokenRequest{Name: left[0].Name, User: "ci"})
	c.must(err)
	_, err = access.RevokeCertificate(t.Context(), &provisionrv1.RevokeCertificateRequest{Serial: left[1].Name})
	c.must(err)
	c.must(c.setSecret("tsig", "unknown"))
	c.putUser("ci", operator)
	wantLeftoverKinds("user vpn-peer repository snapshot workflow root changes")
}

func TestLeftoversAreInEveryPlanThatTakesARightAway(t *testing.T) {
	c, _ := newClusterWithLeftovers(t)
	for req, want := range map[*provisionrv1.PlanRequest]bool{
		deletePlanReq("User", "ann"): true,
		applyPlanReq(c.objectWith("User", "ann", "role: admin, disabled: true")):        true,
		applyPlanReq(c.objectWith("User", "ann", "role: operator")):                     true,
		applyPlanReq(c.objectWith("User", "ann", "role: admin, oidc: {groups: [ops]}")): false,
	} {
		plan, err := provisionrv1.NewManifestServiceClient(c.dialAs(admin)).Plan(t.Context(), req)
		c.must(err)
		warnsOfLeftover := strings.Contains(strings.Join(plan.Changes[0].Warnings, "\n"), "provisionr token delete for-ci")
		revokesJoinToken := strings.Contains(strings.Join(plan.Changes[0].Losses, "\n"), "join token")
		if warnsOfLeftover != want || revokesJoinToken != want {
			t.Errorf("the plan of %v is %v, want it to list the leftover token and the revoked join token: %t", req, plan, want)
		}
	}
}

func TestLeftoversHaveASecretThatAnUndoBringsBack(t *testing.T) {
	c, access := newClusterWithLeftovers(t)
	c.commit(c.poolWith("dns", "files: [{path: /etc/key, secret: tsig}]"))
	_, err := access.DeleteUser(t.Context(), &provisionrv1.DeleteUserRequest{Name: "ann"})
	c.must(err)
	c.must(c.setSecret("tsig", "unknown"))
	rollouts := provisionrv1.NewRolloutServiceClient(c.dialAs(admin))
	for _, dryRun := range []bool{true, false} {
		undo, err := rollouts.UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "dns", To: 1, DryRun: dryRun})
		c.must(err)
		if !strings.Contains(undo.String(), "set by ann, who has lost access") {
			t.Errorf("warnings = %q, want one about the secret that ann set", undo.Change.Warnings)
		}
		list, err := access.ListLeftovers(t.Context(), &provisionrv1.ListLeftoversRequest{User: "ann"})
		c.must(err)
		if strings.Contains(list.String(), "secret tsig") == dryRun {
			t.Errorf("after an undo with dry run %t, the leftovers are %v; want the secret only after a real undo", dryRun, list)
		}
	}
}

func TestLeftoversAndSSHStatusRefuseAnUnknownName(t *testing.T) {
	c, access := newClusterWithLeftovers(t)
	_, err := access.DeleteUser(t.Context(), &provisionrv1.DeleteUserRequest{Name: "ann"})
	c.must(err)
	for name, known := range map[string]bool{"ann": true, "ci": true, "anne": false} {
		_, listErr := access.ListLeftovers(t.Context(), &provisionrv1.ListLeftoversRequest{User: name})
		_, statusErr := access.GetSshStatus(t.Context(), &provisionrv1.GetSshStatusRequest{User: name})
		for _, err := range []error{listErr, statusErr} {
			if known && err != nil {
				t.Errorf("known user %s: got %v, want no error", name, err)
			}
			if !known && (err == nil || !strings.Contains(err.Error(), "is known")) {
				t.Errorf("unknown user %s: got %v, want an error that says so", name, err)
			}
		}
	}
}
