package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/provisionr/provisionr/internal/api/etag"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/provider"
)

// seen commits that the leader has listed an account of the provider amazon.
func (c *cluster) seen(account string, hasMachines bool) {
	c.t.Helper()
	c.do(&raftlogv1.Command{Kind: &raftlogv1.Command_RecordAccount{RecordAccount: &raftlogv1.RecordAccount{
		Provider: "amazon", Account: account, HasMachines: hasMachines,
	}}})
}

// withMachine returns a cluster whose provider amazon has one machine in the account prod.
func withMachine(t *testing.T) (*cluster, *fakeCloud) {
	c := newCluster(t)
	cloud := c.cloud("amazon", &fakeCloud{account: "prod"})
	c.commit(poolAt("web", 1, "amazon"))
	c.machine("web", 1)
	id := c.launched("web", 1)
	c.do(&raftlogv1.Command{Kind: &raftlogv1.Command_SetPhase{SetPhase: &raftlogv1.SetPhase{
		Id: id, From: []provisionrv1.Phase{provisionrv1.Phase_PHASE_LAUNCHING}, To: provisionrv1.Phase_PHASE_BOOTING, ProviderId: "i-1",
	}}})
	cloud.instances = []provider.Instance{{MachineID: id, ProviderID: "i-1", State: provider.Running}}
	return c, cloud
}

func withRole(role string) []*provisionrv1.Object {
	o := cloudObjects("amazon")[:1]
	o[0].GetProvider().GetSpec().GetAws().RoleArn = "arn:aws:iam::123456789012:role/" + role
	return o
}

// Safeguard: A provider that has machines cannot get a role or endpoint that leads to another account.
func TestProviderStaysInItsAccount(t *testing.T) {
	c, cloud := withMachine(t)
	api := provisionrv1.NewManifestServiceClient(c.as(admin))
	apply := func(role string, reaches *fakeCloud) error {
		c.clouds.set("trial", reaches)
		_, err := api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: withRole(role)})
		return errs.FromRPC(err)
	}
	for _, when := range []string{"before the account is recorded", "afterwards"} {
		err := apply("staging", &fakeCloud{account: "staging"})
		if !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "reach account staging, but its 1 machines are in prod") {
			t.Errorf("%s: got %v, want a refusal that names both accounts", when, err)
		}
		c.seen("prod", true)
	}
	c.ok(apply("another-role", &fakeCloud{account: "prod"}))
	c.ok(apply("renamed", &fakeCloud{account: "prod@proxy", instances: cloud.instances}))
	if got := c.store.Read().Provider("amazon").GetStatus().GetAccount(); got != "prod" {
		t.Errorf("the recorded account is %q, want prod", got)
	}
}

func TestEmptyProviderMovesAndNamesWhatStays(t *testing.T) {
	c := newCluster(t)
	c.cloud("amazon", &fakeCloud{account: "prod", disks: []*provisionrv1.KeptDisk{{Id: "vol-1", Slot: "db-1"}}})
	c.seen("prod", true)
	c.clouds.set("trial", &fakeCloud{account: "staging"})
	r, err := provisionrv1.NewManifestServiceClient(c.as(admin)).Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: withRole("staging")})
	c.ok(err)
	if got, want := r.Changes[0].Losses, "it leaves behind in account prod: the kept disks amazon/vol-1 of db-1"; !slices.Contains(got, want) {
		t.Errorf("losses %q, want %q", got, want)
	}
	if status := c.store.Read().Provider("amazon").GetStatus(); status != nil {
		t.Errorf("the status is %v, want none", status)
	}
}

func TestAnotherAccountIsNotAuditedButCanBeLost(t *testing.T) {
	c, cloud := withMachine(t)
	c.seen("prod", true)
	*cloud = fakeCloud{account: "staging"}
	api := provisionrv1.NewInfraServiceClient(c.as(admin))
	_, err := api.AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"})
	if err := errs.FromRPC(err); !errs.Is(err, errs.Conflict) || !strings.Contains(errs.HintOf(err), "provider lost amazon") {
		t.Errorf("audit: %v, want a conflict with the remedy", err)
	}
	if _, err := api.LoseProvider(t.Context(), &provisionrv1.LoseProviderRequest{Name: "amazon"}); err == nil {
		t.Error("the machines were given up although the leader still reaches them")
	}
	c.seen("staging", false)
	_, err = api.LoseProvider(t.Context(), &provisionrv1.LoseProviderRequest{Name: "amazon"})
	c.ok(err)
}

// Safeguard: Without --abandon, a provider is not deleted if resources could be left behind.
func TestDeleteProviderAbandonsNothing(t *testing.T) {
	down := provider.Errorf(provider.Unknown, "connection refused")
	disks := []*provisionrv1.KeptDisk{{Id: "vol-1", Slot: "db-1"}}
	for name, tt := range map[string]struct {
		cloud          fakeCloud
		used, abandon  bool
		refusal, event string
	}{
		"groups":             {cloud: fakeCloud{groups: []string{"web"}}, event: "the firewall group of the former pool web"},
		"kept disk":          {cloud: fakeCloud{disks: disks}, refusal: "the kept disks amazon/vol-1 of db-1"},
		"orphan":             {cloud: fakeCloud{instances: []provider.Instance{{MachineID: "m-1", ProviderID: "i-1"}}}, refusal: "the instances i-1"},
		"silent":             {cloud: fakeCloud{listErr: down}, used: true, refusal: "connection refused"},
		"another account":    {cloud: fakeCloud{account: "staging"}, used: true, refusal: "instead of prod"},
		"silent, never used": {cloud: fakeCloud{listErr: down}, event: "cannot be listed"},
		"abandoned":          {cloud: fakeCloud{disks: disks}, abandon: true, event: "abandoning the kept disks amazon/vol-1"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.commit(cloudObjects("amazon")[0])
			cloud := c.clouds.set("amazon", &tt.cloud)
			c.seen("prod", tt.used)
			_, err := provisionrv1.NewInfraServiceClient(c.as(admin)).DeleteInfra(t.Context(), &provisionrv1.DeleteInfraRequest{
				Kind: "providers", Name: "amazon", Abandon: tt.abandon,
			})
			if stays := c.store.Read().Provider("amazon") != nil; stays != (tt.refusal != "") || !strings.Contains(fmt.Sprint(err), tt.refusal) {
				t.Errorf("got %v, and the provider stays: %t; want the refusal %q", err, stays, tt.refusal)
			}
			var events string
			for e := range c.store.Read().Events(0) {
				events += e.GetMessage() + "\n"
			}
			if !strings.Contains(events, tt.event) || len(cloud.groups) > 0 {
				t.Errorf("groups %q remain, and the events are:\n%swant no groups and %q", cloud.groups, events, tt.event)
			}
		})
	}
}

// ifMatchOutdated returns the context of a call whose If-Match names a version that no object has.
func ifMatchOutdated(t *testing.T) context.Context {
	return metadata.AppendToOutgoingContext(t.Context(), call.IfMatch, `"1.9999.0"`)
}

func TestOutdatedDeletionKeepsFirewallGroups(t *testing.T) {
	c := newCluster(t)
	c.commit(cloudObjects("amazon")[0])
	cloud := c.clouds.set("amazon", &fakeCloud{groups: []string{"web"}})
	api, req := provisionrv1.NewInfraServiceClient(c.as(admin)), &provisionrv1.DeleteInfraRequest{Kind: "providers", Name: "amazon"}
	if _, err := api.DeleteInfra(ifMatchOutdated(t), req); !errs.Is(errs.FromRPC(err), errs.Stale) || len(cloud.groups) != 1 {
		t.Errorf("got %v and the groups %q, want a refusal that deletes nothing", err, cloud.groups)
	}
	current := etag.Of(c.store.Read().Provider("amazon").GetMetadata().GetVersion())
	_, err := api.DeleteInfra(metadata.AppendToOutgoingContext(t.Context(), call.IfMatch, current), req)
	c.ok(err)
}
