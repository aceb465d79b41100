package planner_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: A cloud's firewall group does not admit what the pool's rules drop.
func TestFirewallOf(t *testing.T) {
	// Every enabled firewall allows ICMP and the ports on which agents probe each other. The cases set the firewall of the pool web.
	// The pools near (same network) and far (another provider) both have the role "data".
	needed := []string{"allow tcp 7446-7447 from pool web", "allow icmp from 0.0.0.0/0", "allow icmp6 from ::/0", "allow tcp 7446 from 10.88.0.0/24"}
	for name, test := range map[string]struct {
		firewall *provisionrv1.Firewall
		vpn      string
		want     []string
	}{
		"none":     {nil, "", append(needed[:4:4], "allow tcp 22 from 0.0.0.0/0", "allow tcp 22 from ::/0")},
		"disabled": {&provisionrv1.Firewall{Disabled: true}, "", []string{"allow all from 0.0.0.0/0", "allow all from ::/0"}},
		// near can be matched by its group, but far only by address. The SSH sources match nothing, so SSH gets no rule.
		"pools and roles": {&provisionrv1.Firewall{SshFrom: []string{"vpn", "pool:nosuch"}, Rules: []*provisionrv1.FirewallRule{
			{Ports: []string{"5432"}, From: []string{"role:data", "machine:far-1"}},
		}}, "", append(needed[:4:4], "allow tcp 5432 from pool near", "allow tcp 5432 from 10.99.0.5/32", "allow tcp 5432 from 2001:db8::5/128")},
		// The cloud sees only the VPN's UDP tunnel, not the SSH traffic inside it.
		"vpn":  {&provisionrv1.Firewall{SshFrom: []string{"vpn"}}, "mesh", append(needed[:4:4], "allow udp 5555 from 0.0.0.0/0", "allow udp 5555 from ::/0")},
		"drop": {&provisionrv1.Firewall{Rules: []*provisionrv1.FirewallRule{{Ports: []string{"22"}, From: []string{"any"}, Drop: true}}}, "", needed},
		// A source that cannot be parsed allows nothing.
		"junk": {&provisionrv1.Firewall{SshFrom: []string{"junk"}}, "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			store := state.New()
			tx := store.Begin()
			tx.PutCluster(&provisionrv1.Cluster{Id: "c-1", Name: "prod"})
			named := func(name string) *provisionrv1.Metadata { return &provisionrv1.Metadata{Name: name, Uid: name} }
			tx.Put(&provisionrv1.Network{Metadata: named("here"), Spec: &provisionrv1.NetworkSpec{Cidr: "10.88.0.0/24", Provider: "a"}})
			tx.Put(&provisionrv1.Network{Metadata: named("there"), Spec: &provisionrv1.NetworkSpec{Cidr: "10.99.0.0/24", Provider: "b"}})
			web := &provisionrv1.Pool{Metadata: named("web"), Spec: &provisionrv1.PoolSpec{
				Provider: "a", Firewall: test.firewall, Vpn: &provisionrv1.PoolVpn{Name: test.vpn}}}
			tx.Put(&provisionrv1.Vpn{Metadata: named("mesh"), Spec: &provisionrv1.VpnSpec{Port: 5555}})
			tx.Put(web)
			tx.Put(&provisionrv1.Pool{Metadata: named("near"), Spec: &provisionrv1.PoolSpec{Provider: "a", Roles: []string{"data"}}})
			tx.Put(&provisionrv1.Pool{Metadata: named("far"), Spec: &provisionrv1.PoolSpec{Provider: "b", Roles: []string{"data"}}})
			for id, phase := range map[string]provisionrv1.Phase{"m-1": provisionrv1.Phase_PHASE_READY, "m-2": provisionrv1.Phase_PHASE_GONE} {
				tx.Put(&provisionrv1.Machine{Metadata: named(id), Spec: &provisionrv1.MachineSpec{Pool: "far", Slot: "far-1", Provider: "b", Network: "there"},
					Status: &provisionrv1.MachineStatus{Phase: phase, Address: "10.99.0.5", Address6: "2001:db8::5"}})
			}
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			store.Publish()
			f := planner.FirewallOf(store.Read(), web, "a", store.Read().NetworkOf(web))
			var got []string
			for _, r := range f.Rules {
				got = append(got, r.String())
			}
			if diff := cmp.Diff(test.want, got); diff != "" || f.ClusterID != "c-1" || f.Pool != "web" || f.Network.GetMetadata().GetName() != "here" {
				t.Errorf("firewall %v (-want +got):\n%s", f, diff)
			}
		})
	}
}

// Safeguard: A firewall group keeps a removed rule until the last wave begins.
func TestGroupKeepsARemovedRuleUntilTheLastWave(t *testing.T) {
	sshFrom := func(from string) *provisionrv1.PoolSpec {
		return &provisionrv1.PoolSpec{Firewall: &provisionrv1.Firewall{SshFrom: []string{from}}}
	}
	store := state.New()
	tx := store.Begin()
	tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 1, Spec: sshFrom("192.0.2.1")})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	// Generation 2 changes the SSH source. It becomes the settled generation when its last wave begins; until then, both sources are
	// allowed.
	for settled, want := range map[uint64][]string{1: {"192.0.2.2/32", "192.0.2.1/32"}, 2: {"192.0.2.2/32"}} {
		web := &provisionrv1.Pool{
			Metadata: &provisionrv1.Metadata{Name: "web", Generation: 2}, Spec: sshFrom("192.0.2.2"), Rollout: &provisionrv1.Rollout{Settled: settled},
		}
		var got []string
		for _, r := range planner.FirewallOf(store.Read(), web, "local", nil).Rules {
			if r.First == 22 {
				got = append(got, r.From.String())
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("ssh while generation %d is settled (-want +got):\n%s", settled, diff)
		}
	}
}

// Safeguard: Other pools' rules match a removed role until the last wave begins.
func TestRulesMatchARemovedRoleUntilTheLastWave(t *testing.T) {
	store := state.New()
	tx := store.Begin()
	tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 1, Spec: &provisionrv1.PoolSpec{Roles: []string{"app"}}})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	for settled, want := range map[uint64][]string{1: {"app"}, 2: nil} {
		web := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web", Generation: 2}, Rollout: &provisionrv1.Rollout{Settled: settled}}
		if diff := cmp.Diff(want, store.Read().Roles(web)); diff != "" {
			t.Errorf("roles while generation %d is settled (-want +got):\n%s", settled, diff)
		}
	}
}
