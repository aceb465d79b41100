package api

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: The plan lists as losses what a manifest removes by leaving it out.
func TestPlanLeadsWithLosses(t *testing.T) {
	const firstKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM43Q66yFck4ooM6HG69XtPToNA0ORsGky8x0goRcfQX one"
	const secondKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIDhOZLYmkgyhSaqkPun0nhjNOlKR2tufdWhrhzuJtycv two"
	c := newCluster(t)
	web := pool("web", 2)
	web.GetPool().Spec.Aliases = []string{"shop", "old"}
	web.GetPool().Spec.Users = []*provisionrv1.UserAccount{{Name: "ops", Admin: true, SshKeys: []string{firstKey, secondKey}}, {Name: "gone"}}
	web.GetPool().Spec.Files, web.GetPool().Spec.Timezone = []*provisionrv1.File{{Path: "/etc/motd", Content: new("x")}}, "Europe/Berlin"
	web.GetPool().Spec.Firewall = &provisionrv1.Firewall{SshFrom: []string{"10.0.0.0/8"}}
	spec.Default(web)
	c.commit(web)
	c.addMachine("web", 1)
	c.addMachine("web", 2)
	// The new manifest shrinks web, omits most of its settings, and gives one of its aliases to another pool.
	after, other := proto.CloneOf(web), pool("blue", 0)
	after.GetPool().Spec.Size = 1
	after.GetPool().Spec.Files, after.GetPool().Spec.Timezone = nil, ""
	after.GetPool().Spec.Aliases, after.GetPool().Spec.Firewall = nil, nil
	after.GetPool().Spec.Users = []*provisionrv1.UserAccount{{Name: "ops", SshKeys: []string{firstKey}}}
	other.GetPool().Spec.Aliases = []string{"shop"}

	changes := func() []*provisionrv1.Change {
		t.Helper()
		resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(t.Context(), &provisionrv1.PlanRequest{
			Objects: []*provisionrv1.Object{other, after},
		})
		c.must(err)
		return resp.Changes
	}()
	want := []string{
		"machine web-2 is deleted, and everything on it is lost",
		"name shop.provisionr.internal moves from pool web to pool blue",
		"name old.provisionr.internal is removed",
		"account ops loses 1 of 2 ssh keys; sessions opened with those end",
		"account ops is no longer an admin; its open sudo sessions end",
		"account gone is deleted with its open sessions and cron jobs, or reverted if Provisionr did not create it; a home directory that contains data is kept",
		"file /etc/motd is removed; the original, if any, is restored",
		"time zone Europe/Berlin is removed; the original setting is restored",
		"ssh (tcp 22) is opened to everybody",
	}
	if got := changes[1].Losses; !slices.Equal(got, want) || len(changes[0].Losses) != 0 {
		t.Errorf("losses %q and %q, want %q", changes[0].Losses, got, want)
	}
}

// A pool's DNS zone cannot change while it has machines.
// Safeguard: The plan refuses another zone for a pool that has machines, with the same error as the apply.
func TestPlanRefusesWhatApplyRefuses(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	c.addMachine("web", 1)
	c.commit(c.objectWith("Zone", "next", "domain: next.internal"))
	moved := pool("web", 1)
	moved.GetPool().Spec.Zone = "next"
	client := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	_, planned := client.Plan(t.Context(), &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{moved}})
	_, applied := client.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{moved}})
	if p, a := errs.FromRPC(planned), errs.FromRPC(applied); !errs.Is(p, errs.Conflict) || p.Error() != a.Error() || errs.HintOf(p) != errs.HintOf(a) {
		t.Errorf("plan error = %v, apply error = %v, want the same Conflict", p, a)
	}
}

// Safeguard: The plan lists new ssh keys and privileges as losses.
func TestPlanNamesNewWaysIn(t *testing.T) {
	c := newCluster(t)
	c.commit(c.poolWith("web", "users: [{name: bob, shell: /usr/sbin/nologin}]"))
	wantLines(t, "losses", c.planOne(applyPlanReq(c.poolWith("web", `users: [{name: bob, group: sudo}], mode: audit, rollout: {waves: ["100%"]},
		ssh: {settings: {PermitRootLogin: "yes", LogLevel: INFO}}, files: [{path: /root/.ssh/authorized_keys, content: key}]`))).Losses,
		"account bob joins groups: sudo",
		"account bob gets a shell to log in with",
		"ssh changes who gets in, or what they may do: PermitRootLogin yes",
		"the first wave, which is neither tried nor approved beforehand, grows from 1 to 2 machines",
		"mode audit: differences on the machines are no longer corrected",
		"file /root/.ssh/authorized_keys changes who gets in, or what they may do")
}
