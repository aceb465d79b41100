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
	outcomeOK      = provisionrv1.ProviderFinding_OUTCOME_OK
	outcomeMissing = provisionrv1.ProviderFinding_OUTCOME_MISSING
	outcomeWarning = provisionrv1.ProviderFinding_OUTCOME_WARNING
	outcomeUnknown = provisionrv1.ProviderFinding_OUTCOME_UNKNOWN
)

type findings []*provisionrv1.ProviderFinding

// subjects returns the subjects of the findings that have the topic and one of the outcomes.
func (all findings) subjects(topic string, outcomes ...provisionrv1.ProviderFinding_Outcome) (subjects []string) {
	for _, f := range all {
		if f.GetTopic() == topic && slices.Contains(outcomes, f.GetOutcome()) {
			subjects = append(subjects, f.GetSubject())
		}
	}
	return subjects
}

// allowProbedActions sets the fake EC2's IAM policy to the documented actions that Check can probe, and returns them.
func allowProbedActions(t *testing.T, c *fakeEC2) []string {
	policy := ec2test.Documented(t, "large-firewalls", "reserved-addresses", "image-parameter", "identity", "checks")
	c.Enforce(policy)
	c.Expect("UnauthorizedOperation")
	return policy
}

// newCheckFunc resolves a pool's requirements and returns a function that calls Check with them. The function fails the test if Check
// sends a mutating request without DryRun, or any mutating request to a third-party server.
func newCheckFunc(t *testing.T, c *fakeEC2, p *Provider, wish *provisionrv1.Wish) func() findings {
	t.Helper()
	wish.Os, wish.Pool = debian(), "zk"
	offer, err := p.Resolve(t.Context(), wish)
	if err != nil {
		t.Fatal(err)
	}
	return func() findings {
		c.Inject(func(call ec2test.Call) ec2test.Fault {
			reads := strings.HasPrefix(call.Action, "Describe") || strings.HasPrefix(call.Action, "Get")
			if !reads && (call.Params.Get("DryRun") != "true" || connect(t, p).thirdParty) {
				t.Errorf("Check sent %s, which could change something", call.Action)
			}
			return ec2test.Fault{}
		})
		defer c.Inject(c.fault)
		return p.Check(t.Context(), wish, offer.GetChoices()[0])
	}
}

func TestCheckNamesEachMissingPermission(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	policy, p := allowProbedActions(t, c), c.provider(t, "c1", nil)
	launch(t, p, requestFor(t, p, "m-1", &provisionrv1.Wish{}))
	placement := &provisionrv1.Placement{Identity: "machines", PublicAddresses: ec2test.Elastic()}
	check := newCheckFunc(t, c, p, &provisionrv1.Wish{Placement: placement})
	slices.Sort(policy)
	if got := slices.Sorted(slices.Values(check().subjects(provider.Permission, outcomeOK))); !slices.Equal(got, policy) {
		t.Errorf("allowed actions = %q, want the manual's %q", got, policy)
	}
	optional := []string{
		"ec2:DescribeKeyPairs", "ec2:DescribePlacementGroups", "ec2:ModifyNetworkInterfaceAttribute", "ssm:GetParameter",
		"servicequotas:GetServiceQuota",
	}
	// Remove one action at a time from the policy. Check must report exactly that action, as a warning if it is optional.
	for i, action := range policy {
		if !depth.Full() && i%5 != 0 {
			continue
		}
		c.Enforce(slices.Delete(slices.Clone(policy), i, i+1))
		want, all := outcomeMissing, check()
		if slices.Contains(optional, action) {
			want = outcomeWarning
		}
		got := all.subjects(provider.Permission, outcomeMissing, outcomeWarning)
		if !slices.Equal(got, []string{action}) || len(all.subjects(provider.Permission, want)) != 1 {
			t.Errorf("without %s, got %q; want only that, as %s", action, got, want)
		}
	}
}

// TestCheckOfAnEmptyAccount covers an account without resources, where dry runs must name placeholder IDs.
func TestCheckOfAnEmptyAccount(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	allowProbedActions(t, c)
	check := newCheckFunc(t, c, c.provider(t, "c1", nil), &provisionrv1.Wish{})
	all := check()
	problems := all.subjects(provider.Permission, outcomeMissing, outcomeWarning)
	if len(problems) > 0 || !slices.Contains(all.subjects(provider.Permission, outcomeOK), "ec2:CreateTags") {
		t.Errorf("with all permissions, got %v; want no problems, and CreateTags allowed", all)
	}
	c.Enforce(nil)
	c.Deny("DeleteVolume", true) // denied before EC2 notices that the volume does not exist
	all = check()
	refused := all.subjects(provider.Permission, outcomeMissing)
	if !slices.Contains(refused, "ec2:RunInstances") || !slices.Contains(refused, "ec2:DeleteVolume") {
		t.Errorf("with no permissions, missing = %q; want RunInstances and DeleteVolume among them", refused)
	}
	if unknown := all.subjects(provider.Permission, outcomeUnknown); !slices.Contains(unknown, "ec2:TerminateInstances") {
		t.Errorf("with no permissions, unknown = %q; want TerminateInstances among them", unknown)
	}
	if allowed := all.subjects(provider.Permission, outcomeOK); len(allowed) > 0 {
		t.Errorf("with no permissions, allowed = %q; want none", allowed)
	}
}

func TestCheckReportsRegisterTargetsAsUnknown(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	allowProbedActions(t, c)
	all := newCheckFunc(t, c, c.provider(t, "c1", nil), &provisionrv1.Wish{LoadBalancers: []*provisionrv1.LoadBalancer{{Name: "web"}}})()
	if got := strings.Join(all.subjects(provider.Permission, outcomeUnknown), " "); !strings.Contains(got, "RegisterTargets") {
		t.Errorf("unknown permissions = %s, want RegisterTargets among them", got)
	}
}

func TestCheckWithoutAChoiceOrRole(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	allowProbedActions(t, c)
	all := findings(c.provider(t, "c1", nil).Check(t.Context(), &provisionrv1.Wish{}, nil))
	unknown := all.subjects(provider.Permission, outcomeUnknown)
	if !slices.Contains(unknown, "ec2:RunInstances") || len(all.subjects(provider.Quota, outcomeUnknown)) != 1 {
		t.Errorf("without a chosen image and type, got %v; want RunInstances and one quota unknown", all)
	}
	p := c.provider(t, "c1", func(c *Config) { c.Spec.RoleArn = "arn:aws:iam::123456789012:role/provisionr" })
	all = p.Check(t.Context(), &provisionrv1.Wish{}, nil)
	if got := all.subjects(provider.Permission, outcomeMissing); !slices.Equal(got, []string{"sts:AssumeRole"}) {
		t.Errorf("with a role that cannot be assumed, got %v; want only sts:AssumeRole missing", all)
	}
}

func TestCheckSendsNoChangeToAThirdPartyServer(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	allowProbedActions(t, c)
	all := newCheckFunc(t, c, (&partialEC2{cloud: c, ignoredParams: []string{"DryRun"}}).provider(t, "c1", nil), &provisionrv1.Wish{})()
	unknown, allowed := all.subjects(provider.Permission, outcomeUnknown), all.subjects(provider.Permission, outcomeOK)
	if len(unknown) != 1 || !slices.Contains(allowed, "ec2:DescribeVpcs") {
		t.Errorf("got %v, want one unknown finding for all mutating actions, and DescribeVpcs allowed", all)
	}
}

// TestCheckQuota checks pool sizes against the vCPU quotas. Each machine has 2 vCPUs. The pool already has one on-demand machine, and
// so does another cluster in the same account.
func TestCheckQuota(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{VCPUs: 8, SpotVCPUs: 2})
	allowProbedActions(t, c)
	p, other := c.provider(t, "c1", nil), c.provider(t, "c2", nil)
	launch(t, p, requestFor(t, p, "m-1", &provisionrv1.Wish{}))
	launch(t, other, requestFor(t, other, "m-2", &provisionrv1.Wish{}))
	for _, test := range []struct {
		wish  *provisionrv1.Wish
		quota vCPUQuota
		want  provisionrv1.ProviderFinding_Outcome
	}{
		{&provisionrv1.Wish{Count: 3}, onDemandVCPUs, outcomeOK},
		{&provisionrv1.Wish{Count: 4}, onDemandVCPUs, outcomeMissing},
		{&provisionrv1.Wish{Count: 2, Spot: &provisionrv1.Spot{}}, spotVCPUs, outcomeOK},
		{&provisionrv1.Wish{Count: 3, Spot: &provisionrv1.Spot{}}, spotVCPUs, outcomeMissing},
		{&provisionrv1.Wish{Count: 3, Spot: &provisionrv1.Spot{Fallback: true}}, spotVCPUs, outcomeWarning},
	} {
		if all := newCheckFunc(t, c, p, test.wish)(); !slices.Contains(all.subjects(provider.Quota, test.want), test.quota.name) {
			t.Errorf("%v: got %v, want %s", test.wish, all, test.want)
		}
	}
	c.Enforce(ec2test.Documented(t))
	got := newCheckFunc(t, c, p, &provisionrv1.Wish{})().subjects(provider.Quota, outcomeUnknown)
	if !slices.Equal(got, []string{onDemandVCPUs.name}) {
		t.Errorf("with the basic policy, unknown quotas = %q; want only the on-demand vCPU quota", got)
	}
}

func TestCheckSubnets(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	allowProbedActions(t, c)
	want := map[string]provisionrv1.ProviderFinding_Outcome{
		"nat-1": outcomeOK, "tgw-1": outcomeUnknown, "igw-1": outcomeMissing, "none": outcomeMissing,
	}
	routes := slices.Sorted(maps.Keys(want))
	ids := c.AddVPC("own", "none", subnetsWithRoutes(routes...)...)
	network := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "own", Subnets: routes}}
	const free = 4096 + 2048 + 1024 + 512 - 4*5 // four subnets, in each of which AWS reserves five addresses
	for count, wantExceeded := range map[uint32]int{free: 0, free + 1: 1} {
		all := newCheckFunc(t, c, c.provider(t, "c1", nil), &provisionrv1.Wish{Network: network, Count: count})()
		for route, outcome := range want {
			if !slices.Contains(all.subjects(provider.Route, outcome), ids[route]+" in eu-central-1a") {
				t.Errorf("the route to %s is not %s", route, outcome)
			}
		}
		if got := all.subjects(provider.Quota, outcomeMissing); len(got) != wantExceeded {
			t.Errorf("%d machines: exceeded quotas = %q, want %d", count, got, wantExceeded)
		}
	}
}

func FuzzReadQuota(f *testing.F) {
	f.Add(`{"Quota": {"Value": 1e300}}`)
	f.Add(`{"__type": "a#InvalidSignatureException", "message": "x"}`)
	f.Fuzz(func(t *testing.T, body string) {
		if value, err := readQuota(strings.NewReader(body)); value < 0 || err != nil && value != 0 {
			t.Errorf("readQuota = %d, %v; want a non-negative value, and 0 with an error", value, err)
		}
	})
}
