package api

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/losstest"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

// newClusterWithFirewallGroups returns a cluster whose provider amazon is a simulated cloud. It creates the given pools, and a firewall
// group (security group) for each of them in that cloud.
func newClusterWithFirewallGroups(t *testing.T, pools ...*provisionrv1.Object) (*cluster, *sim.Cloud) {
	c, cloud := newCluster(t), &sim.Cloud{}
	c.addCloud("amazon", nil)
	p := cloud.Provider(c.id)
	c.clouds.all = p
	for _, o := range pools {
		spec.Default(o)
		c.commitLocked(o)
	}
	s := c.store.Read()
	for pool := range s.Pools() {
		c.must(p.EnsureFirewall(t.Context(), planner.FirewallOf(s, pool, pool.GetSpec().GetProvider(), s.NetworkOf(pool))))
	}
	return c, cloud
}

// planChanges plans the objects as an operator, and returns the plan's changes.
func (c *cluster) planChanges(objects ...*provisionrv1.Object) []*provisionrv1.Change {
	c.t.Helper()
	r, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Plan(c.t.Context(), &provisionrv1.PlanRequest{Objects: objects})
	c.must(err)
	return r.Changes
}

// poolAllowing returns a pool whose firewall allows one port from one source.
func poolAllowing(name, port, from string) *provisionrv1.Object {
	o := poolAt(name, 1, "amazon")
	o.GetPool().Spec.Firewall = &provisionrv1.Firewall{Rules: []*provisionrv1.FirewallRule{{Name: "service", Ports: []string{port}, From: []string{from}}}}
	return o
}

// containing returns the lines that contain a text.
func containing(lines []string, text string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.Contains(line, text) })
}

var remoteDesktop = provider.FirewallRule{Protocol: "tcp", First: 3389, Last: 3389, From: netip.MustParsePrefix("0.0.0.0/0")}

// Safeguard: A rule that was added to a firewall group by hand is shown before it is removed.
func TestHandMadeRuleShowsInPlanAndAudit(t *testing.T) {
	c, cloud := newClusterWithFirewallGroups(t, poolAllowing("web", "80", "10.0.0.0/8"))
	if got := c.planChanges(poolAllowing("web", "80", "10.0.0.0/8"))[0]; len(got.Provider)+len(got.Warnings) > 0 {
		t.Errorf("plan for a matching group = %v, want no provider changes and no warnings", got)
	}
	cloud.AddRule(c.id, "web", remoteDesktop)

	same := c.planChanges(poolAllowing("web", "80", "10.0.0.0/8"))[0]
	if want := []string{"firewall: - allow tcp 3389 from 0.0.0.0/0"}; !slices.Equal(same.Provider, want) || len(same.Warnings) != 1 || len(same.Losses) > 0 {
		t.Errorf("the unchanged pool is planned as %v, want %q and a warning", same, want)
	}

	changed := c.planChanges(poolAllowing("web", "81", "10.0.0.0/8"))[0]
	want := []string{"firewall: - allow tcp 3389 from 0.0.0.0/0", "firewall: - allow tcp 80 from 10.0.0.0/8"}
	if diff := cmp.Diff(want, containing(changed.Provider, "firewall: -")); diff != "" {
		t.Errorf("removals (-want +got):\n%s", diff)
	}
	want = []string{`"allow tcp 3389 from 0.0.0.0/0" is removed from its firewall group at amazon; no manifest had that rule`}
	if diff := cmp.Diff(want, containing(changed.Losses, "firewall group")); diff != "" {
		t.Errorf("losses (-want +got):\n%s", diff)
	}

	r, err := provisionrv1.NewInfraServiceClient(c.dialAs(viewer)).AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"})
	c.must(err)
	entry := &provisionrv1.AuditEntry{ProviderId: "firewall/web", State: "extra: allow tcp 3389 from 0.0.0.0/0", Verdict: "altered"}
	if len(r.Entries) != 1 || !proto.Equal(r.Entries[0], entry) {
		t.Errorf("the audit has %v, want %v", r.Entries, entry)
	}
}

// Firewall groups are planned from the state after the change: a new pool with the role "client" adds a rule to each pool that allows
// that role, whether or not that pool is in the manifest.
func TestGroupsArePlannedFromTheStateAfter(t *testing.T) {
	withRole := func(name string) *provisionrv1.Object {
		o := poolAt(name, 1, "amazon")
		o.GetPool().Spec.Roles = []string{"client"}
		return o
	}
	c, cloud := newClusterWithFirewallGroups(t, withRole("old"), poolAllowing("db", "5432", "role:client"))
	cloud.AddRule(c.id, "db", remoteDesktop)
	const rule = "firewall: + allow tcp 5432 from pool app"
	for name, tt := range map[string]struct {
		db   *provisionrv1.Object
		want string
	}{
		"new pool in the manifest":       {poolAllowing("db2", "5432", "role:client"), rule},
		"unchanged pool in the manifest": {poolAllowing("db", "5432", "role:client"), rule},
		"not in the manifest":            {nil, "pool db: " + rule},
	} {
		objects := []*provisionrv1.Object{withRole("app")}
		if tt.db != nil {
			objects = append(objects, tt.db)
		}
		if got := c.planChanges(objects...)[len(objects)-1]; !slices.Contains(got.Provider, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got.Provider, tt.want)
		}
	}
	if got := c.planChanges(withRole("app"))[0].Losses; len(containing(got, `pool db: "allow tcp 3389`)) != 1 {
		t.Errorf("losses %q, want the rule that db's group loses", got)
	}
}

// When a pool moves back to a provider, the plan does not list its own outdated rules there as losses, only a rule that was added by
// hand.
func TestRulesLeftFromAMoveAreNoLosses(t *testing.T) {
	const fields = "size: 1, os: {distribution: debian, release: '12'}, firewall: {sshFrom: [network]}, provider: "
	c, east, _ := twoClouds(t)
	c.commit(c.objectWith("Pool", "db", fields+"east"))
	old := c.addRunningMachine("db", 1)
	c.commit(c.objectWith("Pool", "db", fields+"west"))
	s := c.store.Read()
	east.firewall.Remove = []string{remoteDesktop.String()}
	for rule := range planner.FirewallOf(s, s.Pool("db"), "east", s.Network("east")).Texts() {
		east.firewall.Remove = append(east.firewall.Remove, rule)
	}
	c.mustDo(losstest.Replace(old))
	c.setPhase(old, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_DRAINING)
	c.setPhase(old, provisionrv1.Phase_PHASE_DRAINING, provisionrv1.Phase_PHASE_TERMINATING)
	c.setPhase(old, provisionrv1.Phase_PHASE_TERMINATING, provisionrv1.Phase_PHASE_GONE)
	if s = c.store.Read(); len(s.Places(s.Pool("db"))) != 1 {
		t.Fatal("the move has not ended")
	}
	wantLines(t, "losses", containing(c.planChanges(c.objectWith("Pool", "db", fields+"east"))[0].Losses, "firewall group"),
		`"allow tcp 3389 from 0.0.0.0/0" is removed from its firewall group at east; no manifest had that rule`)
}
