package reach_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/reach"
	"github.com/provisionr/provisionr/server/state"
)

func everyPool(string) bool { return true }

// List combines the machines' firewall with the cloud's. Each expected row has the form "FROM TO PROTOCOL PORTS OPEN RULE CLOUD". RULE
// names the rule that decided, and is empty if none matched. CLOUD is the cloud firewall's decision, and is empty inside the VPN.
//
// Pool db allows SSH from its VPN and from 192.0.2.0/28, and port 5432 from pool web, except that the rule "no" drops web-2. Its VPN
// port, 5555, is open to everyone.
func TestList(t *testing.T) {
	store := state.New()
	tx := store.Begin()
	named := func(name string) *provisionrv1.Metadata { return &provisionrv1.Metadata{Name: name, Uid: name} }
	tx.Put(&provisionrv1.Provider{Metadata: named("ec2"), Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Aws{Aws: &provisionrv1.AwsProvider{}}}})
	tx.Put(&provisionrv1.Network{Metadata: named("ec2"), Spec: &provisionrv1.NetworkSpec{Cidr: "10.88.0.0/24", Provider: "ec2"}})
	tx.Put(&provisionrv1.Vpn{Metadata: named("office"), Spec: &provisionrv1.VpnSpec{Cidr: "10.90.0.0/24", Port: 5555}})
	tx.Put(&provisionrv1.Pool{Metadata: named("web"), Spec: &provisionrv1.PoolSpec{Provider: "ec2"}})
	tx.Put(&provisionrv1.Pool{Metadata: named("db"), Spec: &provisionrv1.PoolSpec{
		Provider: "ec2", Vpn: &provisionrv1.PoolVpn{Name: "office"}, Firewall: &provisionrv1.Firewall{
			SshFrom: []string{"vpn", "192.0.2.0/28"}, Rules: []*provisionrv1.FirewallRule{
				{Name: "sql", Ports: []string{"5432"}, From: []string{"pool:web"}}, {Name: "no", Ports: []string{"5432"}, From: []string{"machine:web-2"}, Drop: true},
			},
		},
	}})
	for i, address := range []string{"10.88.0.5", "10.88.0.6"} {
		id := fmt.Sprint("m-", i+1)
		tx.Put(&provisionrv1.Machine{Metadata: named(id), Spec: &provisionrv1.MachineSpec{
			Pool: "web", Slot: fmt.Sprint("web-", i+1), Index: uint32(i + 1), Provider: "ec2", Network: "ec2"},
			Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY, Address: address}})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	for _, test := range []struct {
		q    *provisionrv1.ListReachRequest
		want []string
	}{
		{&provisionrv1.ListReachRequest{To: "db", From: "outside"}, []string{"outside db udp 5555-5555 true vpn open"}},
		{&provisionrv1.ListReachRequest{To: "db", From: "web", Port: 5432}, []string{"web-1 db tcp 5432-5432 true sql open", "web-2 db tcp 5432-5432 false no shut"}},
		{&provisionrv1.ListReachRequest{To: "db", From: "web-2", Port: 22}, []string{"web-2 db tcp 22-22 false  shut"}},
		{&provisionrv1.ListReachRequest{To: "db", From: "vpn", Protocol: "tcp"}, []string{"vpn db tcp 22-22 true ssh "}},
		{&provisionrv1.ListReachRequest{To: "db", From: "192.0.2.7", Protocol: "tcp"}, []string{"192.0.2.7 db tcp 22-22 true ssh open"}},
		{&provisionrv1.ListReachRequest{From: "network", Port: 22}, []string{"network db tcp 22-22 false  shut", "network web tcp 22-22 true ssh open"}},
	} {
		all, err := reach.List(store.Read(), test.q, everyPool)
		var got []string
		for _, r := range all {
			got = append(got, fmt.Sprintf("%s %s %s %d-%d %t %s %s", r.From, r.To, r.Protocol, r.First, r.Last, r.Open, r.Rule, r.Cloud))
		}
		slices.Sort(got)
		if diff := cmp.Diff(test.want, got); diff != "" || err != nil {
			t.Errorf("%v: %v (-want +got):\n%s", test.q, err, diff)
		}
	}
	for _, q := range []*provisionrv1.ListReachRequest{{To: "nosuch"}, {From: "nosuch"}} {
		if _, err := reach.List(store.Read(), q, everyPool); !errs.Is(err, errs.NotFound) {
			t.Errorf("%v: %v, want NotFound", q, err)
		}
	}
}
