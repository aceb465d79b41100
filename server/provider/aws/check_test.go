package aws

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	fine    = provisionrv1.ProviderFinding_OUTCOME_OK
	lacking = provisionrv1.ProviderFinding_OUTCOME_MISSING
	warned  = provisionrv1.ProviderFinding_OUTCOME_WARNING
	untold  = provisionrv1.ProviderFinding_OUTCOME_UNKNOWN
)

type findings []*provisionrv1.ProviderFinding

// with returns the subjects of a topic that have one of the outcomes.
func (all findings) with(topic string, outcomes ...provisionrv1.ProviderFinding_Outcome) (subjects []string) {
	for _, f := range all {
		if f.GetTopic() == topic && slices.Contains(outcomes, f.GetOutcome()) {
			subjects = append(subjects, f.GetSubject())
		}
	}
	return subjects
}

// probed returns the documented actions that a check can try, and makes them the policy.
func probed(t *testing.T, c *cloud) []string {
	policy := ec2test.Documented(t, "large-firewalls", "reserved-addresses", "image-parameter", "identity", "checks")
	c.Enforce(policy)
	c.Expect("UnauthorizedOperation")
	return policy
}

// checker resolves a wish and returns a function that checks it, and fails the test if that sends a change without DryRun.
func checker(t *testing.T, c *cloud, p *Provider, wish *provisionrv1.Wish) func() findings {
	t.Helper()
	wish.Os, wish.Pool = debian(), "zk"
	offer, err := p.Resolve(t.Context(), wish)
	if err != nil {
		t.Fatal(err)
	}
	return func() findings {
		c.Inject(func(call ec2test.Call) ec2test.Fault {
			reads := strings.HasPrefix(call.Action, "Describe") || strings.HasPrefix(call.Action, "Get")
			if !reads && (call.Params.Get("DryRun") != "true" || connect(t, p).foreign) {
				t.Errorf("the check might %s", call.Action)
			}
			return ec2test.Fault{}
		})
		defer c.Inject(c.fault)
		return p.Check(t.Context(), wish, offer.GetChoices()[0])
	}
}

func TestCheckNamesEachMissingPermission(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	policy, p := probed(t, c), c.provider(t, "c1", nil)
	launch(t, p, requestFor(t, p, "m-1", &provisionrv1.Wish{}))
	placement := &provisionrv1.Placement{Identity: "machines", PublicAddresses: ec2test.Elastic()}
	check := checker(t, c, p, &provisionrv1.Wish{Placement: placement})
	slices.Sort(policy)
	if got := slices.Sorted(slices.Values(check().with(provider.Permission, fine))); !slices.Equal(got, policy) {
		t.Errorf("allowed are %q, want the manual's %q", got, policy)
	}
	optional := []string{
		"ec2:DescribeKeyPairs", "ec2:DescribePlacementGroups", "ec2:DescribeRouteTables", "ec2:ModifyNetworkInterfaceAttribute",
		"ssm:GetParameter", "servicequotas:GetServiceQuota",
	}
	for i, action := range policy {
		if !depth.Full() && i%5 != 0 {
			continue
		}
		c.Enforce(slices.Delete(slices.Clone(policy), i, i+1))
		want, all := lacking, check()
		if slices.Contains(optional, action) {
			want = warned
		}
		got := all.with(provider.Permission, lacking, warned)
		if !slices.Equal(got, []string{action}) || len(all.with(provider.Permission, want)) != 1 {
			t.Errorf("without %s, got %q; want only that, as %s", action, got, want)
		}
	}
}

func TestCheckOfAnEmptyAccount(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	probed(t, c)
	check := checker(t, c, c.provider(t, "c1", nil), &provisionrv1.Wish{})
	all := check()
	if len(all.with(provider.Permission, lacking, warned)) > 0 || !slices.Contains(all.with(provider.Permission, fine), "ec2:CreateTags") {
		t.Errorf("with all permissions, got %v", all)
	}
	c.Enforce(nil)
	c.Deny("DeleteVolume", true) // before EC2 looks for the volume
	all = check()
	refused := all.with(provider.Permission, lacking)
	if !slices.Contains(refused, "ec2:RunInstances") || !slices.Contains(refused, "ec2:DeleteVolume") ||
		!slices.Contains(all.with(provider.Permission, untold), "ec2:TerminateInstances") || len(all.with(provider.Permission, fine)) > 0 {
		t.Errorf("with no permissions, got %v", all)
	}
}

func TestCheckCannotTryToChangeTargets(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	probed(t, c)
	all := checker(t, c, c.provider(t, "c1", nil), &provisionrv1.Wish{LoadBalancers: []*provisionrv1.LoadBalancer{{Name: "web"}}})()
	if got := strings.Join(all.with(provider.Permission, untold), " "); !strings.Contains(got, "RegisterTargets") {
		t.Errorf("unknown are %s", got)
	}
}

func TestCheckWithoutAChoiceOrRole(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	probed(t, c)
	all := findings(c.provider(t, "c1", nil).Check(t.Context(), &provisionrv1.Wish{}, nil))
	if !slices.Contains(all.with(provider.Permission, untold), "ec2:RunInstances") || len(all.with(provider.Quota, untold)) != 1 {
		t.Errorf("without a choice, got %v", all)
	}
	p := c.provider(t, "c1", func(c *Config) { c.Spec.RoleArn = "arn:aws:iam::123456789012:role/provisionr" })
	all = p.Check(t.Context(), &provisionrv1.Wish{}, nil)
	if got := all.with(provider.Permission, lacking); !slices.Equal(got, []string{"sts:AssumeRole"}) {
		t.Errorf("without the role, got %v", all)
	}
}

func TestCheckSendsNoChangeToAForeignServer(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	probed(t, c)
	all := checker(t, c, (&maimed{cloud: c, ignores: []string{"DryRun"}}).provider(t, "c1", nil), &provisionrv1.Wish{})()
	if len(all.with(provider.Permission, untold)) != 1 || !slices.Contains(all.with(provider.Permission, fine), "ec2:DescribeVpcs") {
		t.Errorf("got %v", all)
	}
}

// Each machine has 2 vCPUs. The pool has one on demand, and so has another cluster.
func TestCheckQuota(t *testing.T) {
	c := startCloud(t, ec2test.Config{VCPUs: 8, SpotVCPUs: 2})
	probed(t, c)
	p, other := c.provider(t, "c1", nil), c.provider(t, "c2", nil)
	launch(t, p, requestFor(t, p, "m-1", &provisionrv1.Wish{}))
	launch(t, other, requestFor(t, other, "m-2", &provisionrv1.Wish{}))
	for _, test := range []struct {
		wish  *provisionrv1.Wish
		quota vCPUQuota
		want  provisionrv1.ProviderFinding_Outcome
	}{
		{&provisionrv1.Wish{Count: 3}, onDemandVCPUs, fine},
		{&provisionrv1.Wish{Count: 4}, onDemandVCPUs, lacking},
		{&provisionrv1.Wish{Count: 2, Spot: &provisionrv1.Spot{}}, spotVCPUs, fine},
		{&provisionrv1.Wish{Count: 3, Spot: &provisionrv1.Spot{}}, spotVCPUs, lacking},
		{&provisionrv1.Wish{Count: 3, Spot: &provisionrv1.Spot{Fallback: true}}, spotVCPUs, warned},
	} {
		if all := checker(t, c, p, test.wish)(); !slices.Contains(all.with(provider.Quota, test.want), test.quota.name) {
			t.Errorf("%v: got %v, want %s", test.wish, all, test.want)
		}
	}
	c.Enforce(ec2test.Documented(t))
	if got := checker(t, c, p, &provisionrv1.Wish{})().with(provider.Quota, untold); !slices.Equal(got, []string{onDemandVCPUs.name}) {
		t.Errorf("with the basic policy, unknown are %q", got)
	}
}

func TestCheckSubnets(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	probed(t, c)
	want := map[string]provisionrv1.ProviderFinding_Outcome{"nat-1": fine, "tgw-1": untold, "igw-1": lacking, "none": lacking}
	routes := slices.Sorted(maps.Keys(want))
	ids := c.AddVPC("own", "none", routed(routes...)...)
	network := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "own", Subnets: routes}}
	const free = 4096 + 2048 + 1024 + 512 - 4*5
	for count, short := range map[uint32]int{free: 0, free + 1: 1} {
		all := checker(t, c, c.provider(t, "c1", nil), &provisionrv1.Wish{Network: network, Count: count})()
		for route, outcome := range want {
			if !slices.Contains(all.with(provider.Route, outcome), ids[route]+" in eu-central-1a") {
				t.Errorf("the route to %s is not %s", route, outcome)
			}
		}
		if got := all.with(provider.Quota, lacking); len(got) != short {
			t.Errorf("%d machines lack %q", count, got)
		}
	}
}

func FuzzReadQuota(f *testing.F) {
	f.Add(`{"Quota": {"Value": 1e300}}`)
	f.Add(`{"__type": "a#InvalidSignatureException", "message": "x"}`)
	f.Fuzz(func(t *testing.T, body string) {
		if value, err := readQuota(strings.NewReader(body)); value < 0 || err != nil && value != 0 {
			t.Errorf("got %d, %v", value, err)
		}
	})
}
