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

const notHeld = "; its pause does not hold this, except for restarts"

// pause pauses a pool, or all if it is "". Without a reason it resumes.
func (c *cluster) pause(pool, reason string) {
	c.t.Helper()
	steer := &raftlogv1.SteerRollout{Pool: pool, Paused: &reason}
	_, err := c.Do(c.t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: steer}})
	c.ok(err)
}

// followed creates a pool, and returns a function that compiles its first machine. The compiler is kept, as a server's is.
func (c *cluster) followed(pool, fields string) func() *agentv1.MachineComponent {
	c.commit(c.poolWith(pool, fields))
	id, compiler := c.running(pool, 1), &desired.Compiler{}
	return func() *agentv1.MachineComponent {
		compiled, err := compiler.Preview(c.store.Read(), id)
		c.ok(err)
		machine := &agentv1.MachineComponent{}
		c.ok(proto.Unmarshal(compiled.Components[0].Body, machine))
		return machine
	}
}

func TestPauseHoldsTheSettingsOfTheWholeVpn(t *testing.T) {
	c := newCluster(t)
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/24"))
	db, web := c.followed("db", "vpn: {name: wg}"), c.followed("web", "vpn: {name: wg}")
	listens := func(when string, port uint32) {
		t.Helper()
		if db().Vpn.Port != port || web().Vpn.Port != port {
			t.Errorf("%s: got %v and %v, want port %d on both", when, db().Vpn, web().Vpn, port)
		}
	}
	c.pause("db", "freeze")
	edited := c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/23, port: 4000, routes: [192.0.2.0/24]")
	sameLines(t, "effects", c.planned(applying(edited)).Effects,
		"pool db: the new settings (cidr) apply at once, without a first wave or approval"+notHeld,
		"pool web: the new settings (cidr) apply at once, without a first wave or approval",
		"pool db: its pause holds the new settings (port, routes) for the whole vpn, until `provisionr rollout resume`")
	c.commit(edited)
	listens("paused", 51820)
	if again := c.planned(applying(edited)); again.Action != "none" {
		t.Errorf("the same manifest again: %v", again)
	}
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/23, port: 4001"))
	c.pause("", "freeze")
	c.pause("db", "")
	listens("edited twice, and all paused", 51820)
	c.pause("", "")
	listens("resumed", 4001)
	c.pause("db", "freeze")
	listens("paused again", 4001)
	c.commit(edited)
	_, err := c.Do(t.Context(), nil, newID(), deleteObject("pools", "db"))
	c.ok(err)
	if got := web().Vpn.Port; got != 4000 {
		t.Errorf("a deleted pool holds port %d", got)
	}
}

func TestPauseKeepsNoRevokedPeer(t *testing.T) {
	c := newCluster(t)
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/24"))
	c.commit(vpnPeer("laptop", "wg", 1))
	id := c.followed("db", "vpn: {name: wg}")().MachineId
	compiler := &desired.Compiler{}
	before := compiler.Hash(c.store.Read(), id)
	c.pause("db", "freeze")
	c.commit(c.objectWith("Vpn", "wg", "cidr: 10.90.0.0/24, mtu: 1300"))
	if compiler.Hash(c.store.Read(), id) != before {
		t.Error("the edit reaches the machine")
	}
	sameLines(t, "effects", c.planned(deleting("VpnPeer", "laptop")).Effects, "pool db: the peers in vpn wg change"+notHeld)
	_, err := c.Do(t.Context(), nil, newID(), deleteObject("vpn-peers", "laptop"))
	c.ok(err)
	if compiler.Hash(c.store.Read(), id) == before {
		t.Error("the machine keeps the peer")
	}
}

func TestPauseHoldsANewZone(t *testing.T) {
	for name, release := range map[string]func(*cluster){
		"until it ends": func(c *cluster) { c.pause("db", "") },
		"until machines have names in it": func(c *cluster) {
			app := c.poolWith("app", "zone: corp")
			sameLines(t, "effects", c.planned(applying(app)).Effects, "pool db: its machines ask the cluster for names in corp.test"+notHeld)
			c.commit(app)
		},
	} {
		c := newCluster(t)
		db, web := c.followed("db", ""), c.followed("web", "")
		c.pause("db", "freeze")
		zone := c.objectWith("Zone", "corp", "domain: corp.test")
		sameLines(t, "effects", c.planned(applying(zone)).Effects, "all machines ask the cluster for names in corp.test",
			"pool db: its pause keeps corp.test from its machines, until `provisionr rollout resume`")
		c.commit(zone)
		c.commit(c.poolWith("db", "timezone: UTC"))
		if slices.Contains(db().Zones, "corp.test") || !slices.Contains(web().Zones, "corp.test") {
			t.Errorf("the paused pool has %q, and the other %q", db().Zones, web().Zones)
		}
		if release(c); !slices.Contains(db().Zones, "corp.test") {
			t.Errorf("%s: it is still held", name)
		}
	}
}

func TestPlanNamesWhatAPauseDoesNotHold(t *testing.T) {
	c := shop(t)
	c.pause("lb", "freeze")
	effects := func(o *provisionrv1.Object) []string { return c.planned(applying(o)).Effects }
	sameLines(t, "records", effects(c.objectWith("Zone", "default", "domain: provisionr.internal, ttl: 5")),
		"pool lb: its machines get the new answers at once"+notHeld)
	larger := c.poolWith("web", "roles: [app]")
	larger.GetPool().Spec.Size++
	sameLines(t, "members", effects(larger)[:1], "pool lb: file /etc/haproxy.cfg is rendered again, which restarts haproxy"+notHeld)
}
