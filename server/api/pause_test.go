package api

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
)

// despitePause is the suffix with which a plan marks an effect that a pool's pause does not postpone.
const despitePause = "; its pause does not hold this, except for restarts"

// pause pauses a pool's rollouts, or those of all pools if pool is "". An empty reason resumes them.
func (c *cluster) pause(pool, reason string) {
	c.t.Helper()
	steer := &raftlogv1.SteerRollout{Pool: pool, Paused: &reason}
	_, err := c.Do(c.t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: steer}})
	c.must(err)
}

// addTrackedPool creates a pool with one machine, and returns a function that compiles that machine's current desired state. The
// function reuses one compiler, as a server does.
func (c *cluster) addTrackedPool(pool, fields string) func() *agentv1.MachineComponent {
	c.commit(c.poolWith(pool, fields))
	id, compiler := c.addRunningMachine(pool, 1), &desired.Compiler{}
	return func() *agentv1.MachineComponent {
		compiled, err := compiler.Preview(c.store.Read(), id)
		c.must(err)
		machine := &agentv1.MachineComponent{}
		c.must(proto.Unmarshal(compiled.Components[0].Body, machine))
		return machine
	}
}

func TestPauseOfOnePoolDefersSettingsForTheWholeVpn(t *testing.T) {
	c := newCluster(t)
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/24"))
	db, web := c.addTrackedPool("db", "vpn: {name: wg}"), c.addTrackedPool("web", "vpn: {name: wg}")
	wantPort := func(when string, port uint32) {
		t.Helper()
		if db().Vpn.Port != port || web().Vpn.Port != port {
			t.Errorf("%s: got %v and %v, want port %d on both", when, db().Vpn, web().Vpn, port)
		}
	}
	c.pause("db", "freeze")
	edited := c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/23, port: 4000, routes: [192.0.2.0/24]")
	wantLines(t, "effects", c.planOne(applyPlanReq(edited)).Effects,
		"pool db: the new settings (cidr) apply at once, without a first wave or approval"+despitePause,
		"pool web: the new settings (cidr) apply at once, without a first wave or approval",
		"pool db: its pause holds the new settings (port, routes) for the whole vpn, until `provisionr rollout resume`")
	c.commit(edited)
	wantPort("paused", 51820)
	if again := c.planOne(applyPlanReq(edited)); again.Action != "none" {
		t.Errorf("the same manifest again: got %v, want no change", again)
	}
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/23, port: 4001"))
	c.pause("", "freeze")
	c.pause("db", "")
	wantPort("edited twice, and all paused", 51820)
	c.pause("", "")
	wantPort("resumed", 4001)
	c.pause("db", "freeze")
	wantPort("paused again", 4001)
	c.commit(edited)
	_, err := c.Do(t.Context(), nil, newID(), deleteObject("pools", "db"))
	c.must(err)
	if got := web().Vpn.Port; got != 4000 {
		t.Errorf("port after deleting the paused pool = %d, want 4000", got)
	}
}

func TestPauseDoesNotDeferRemovingAVpnPeer(t *testing.T) {
	c := newCluster(t)
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/24"))
	c.commit(vpnPeer("laptop", "wg", 1))
	id := c.addTrackedPool("db", "vpn: {name: wg}")().MachineId
	compiler := &desired.Compiler{}
	before := compiler.Hash(c.store.Read(), id)
	c.pause("db", "freeze")
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/24, mtu: 1300"))
	if compiler.Hash(c.store.Read(), id) != before {
		t.Error("the new MTU reached the machine of a paused pool")
	}
	wantLines(t, "effects", c.planOne(deletePlanReq("VpnPeer", "laptop")).Effects, "pool db: the peers in vpn wg change"+despitePause)
	_, err := c.Do(t.Context(), nil, newID(), deleteObject("vpn-peers", "laptop"))
	c.must(err)
	if compiler.Hash(c.store.Read(), id) == before {
		t.Error("deleting the peer did not change the machine's desired state")
	}
}

func TestPauseDefersANewZone(t *testing.T) {
	for name, release := range map[string]func(*cluster){
		"until it ends": func(c *cluster) { c.pause("db", "") },
		"until machines have names in it": func(c *cluster) {
			app := c.poolWith("app", "zone: corp")
			wantLines(t, "effects", c.planOne(applyPlanReq(app)).Effects, "pool db: its machines ask the cluster for names in corp.test"+despitePause)
			c.commit(app)
		},
	} {
		c := newCluster(t)
		db, web := c.addTrackedPool("db", ""), c.addTrackedPool("web", "")
		c.pause("db", "freeze")
		zone := c.objectWith("Zone", "corp", "domain: corp.test")
		wantLines(t, "effects", c.planOne(applyPlanReq(zone)).Effects, "all machines ask the cluster for names in corp.test",
			"pool db: its pause keeps corp.test from its machines, until `provisionr rollout resume`")
		c.commit(zone)
		c.commit(c.poolWith("db", "timezone: UTC"))
		if slices.Contains(db().Zones, "corp.test") || !slices.Contains(web().Zones, "corp.test") {
			t.Errorf("the paused pool has %q, and the other %q; want corp.test only in the other", db().Zones, web().Zones)
		}
		release(c)
		if !slices.Contains(db().Zones, "corp.test") {
			t.Errorf("%s: the zone has still not reached pool db", name)
		}
	}
}

func TestPlanNamesEffectsThatAPauseDoesNotDefer(t *testing.T) {
	c := newShopCluster(t)
	c.pause("lb", "freeze")
	effects := func(o *provisionrv1.Object) []string { return c.planOne(applyPlanReq(o)).Effects }
	wantLines(t, "records", effects(c.objectWith("Zone", "default", "domain: provisionr.internal, ttl: 5")),
		"pool lb: its machines get the new answers at once"+despitePause)
	larger := c.poolWith("web", "roles: [app]")
	larger.GetPool().Spec.Size++
	wantLines(t, "members", effects(larger)[:1], "pool lb: file /etc/haproxy.cfg is rendered again, which restarts haproxy"+despitePause)
}
