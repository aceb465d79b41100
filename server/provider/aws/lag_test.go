package aws

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// retryUntilVisible retries a call while it fails because a new resource is not visible in EC2 yet. The control plane likewise retries
// every error of the kind Unknown.
func retryUntilVisible(ctx context.Context, call func() error) error {
	for {
		err := call()
		notFound := hasCode(err, "InvalidInstanceID.NotFound", "InvalidGroup.NotFound")
		notShown := err != nil && strings.Contains(err.Error(), "not shown yet")
		if !notFound && !notShown {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// TestLag uses a fake EC2 in which each read is stale by a different amount. The provider must create no duplicates, list every
// instance that it has launched, and terminate them all.
func TestLag(t *testing.T) { synctest.Test(t, testLag) }

func testLag(t *testing.T) {
	c := startInMemoryEC2(t, ec2test.Config{Seed: 3, Lag: 200 * time.Millisecond, ShortPages: true})
	p := c.provider(t, "c1", nil)
	rules := []provider.FirewallRule{
		{Protocol: "tcp", First: 22, Last: 22, From: netip.MustParsePrefix("10.0.0.0/8")},
		{Protocol: "tcp", First: 2181, Last: 2181, Pool: "peer"}, {Protocol: "all", Pool: "zk"},
	}
	// Repeated calls of EnsureFirewall create each group and rule once.
	for range 3 {
		err := retryUntilVisible(t.Context(), func() error {
			return p.EnsureFirewall(t.Context(), provider.Firewall{ClusterID: "c1", Pool: "zk", Rules: rules})
		})
		if err != nil {
			t.Fatal(err)
		}
		if group := c.group("c1", "zk"); len(group.Rules) != len(rules)+1 { // plus the egress rule
			t.Errorf("rules = %q, want %d", group.Rules, len(rules)+1)
		}
	}
	if n := len(c.Groups()); c.group("c1", "peer") == nil || n != 4 { // zk, peer, and the default groups of both VPCs
		t.Errorf("there are %d groups, want 4 including that of pool peer: %+v", n, c.Groups())
	}
	offer, err := p.Resolve(t.Context(), &provisionrv1.Wish{Os: debian()})
	if err != nil {
		t.Fatal(err)
	}
	choice := offer.GetChoices()[0]
	choice.Groups = []string{c.group("c1", "zk").ID}
	// Launch each machine twice. Both calls return the same instance, and List shows it at once.
	instanceByMachine := map[string]string{}
	for n := range 10 {
		request := provider.LaunchRequest{Request: &provisionrv1.LaunchRequest{
			MachineId: fmt.Sprintf("m-%016d", n), ClusterId: "c1", Attempt: 1, Pool: "zk", Slot: fmt.Sprintf("zk-%d", n+1),
			Choice: proto.CloneOf(choice),
		}}
		for range 2 {
			var i provider.Instance
			err := retryUntilVisible(t.Context(), func() (err error) { // the new group may not be visible yet
				i, err = p.Launch(t.Context(), request)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			if before, ok := instanceByMachine[i.MachineID]; ok && before != i.ProviderID {
				t.Errorf("%s was launched as %s, then as %s; want one instance", i.MachineID, before, i.ProviderID)
			}
			instanceByMachine[i.MachineID] = i.ProviderID
			all := listByMachine(t, p)
			for machine, id := range instanceByMachine {
				if all[machine].ProviderID != id {
					t.Errorf("%s (%s) is not listed: %v", machine, id, all[machine])
				}
			}
			if len(all) != len(instanceByMachine) {
				t.Errorf("%d machines are listed, %d were launched", len(all), len(instanceByMachine))
			}
		}
	}
	// Terminate finds every instance without being given its ID.
	for machine := range instanceByMachine {
		if err := retryUntilVisible(t.Context(), func() error { return p.Terminate(t.Context(), machine, "") }); err != nil {
			t.Fatal(err)
		}
	}
	for _, i := range c.Instances() {
		if i.Alive() {
			t.Errorf("%s is still there", i.ID)
		}
	}
}
