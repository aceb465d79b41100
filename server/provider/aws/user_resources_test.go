package aws

import (
	"slices"
	"strings"
	"testing"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestLabelsBecomeTagsOnAllResources checks that a pool's labels, except those with AWS's reserved prefix, are set on every resource of
// a machine and on the pool's existing security group.
func TestLabelsBecomeTagsOnAllResources(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	labels := map[string]string{"cost-center": "4711", "Team Name": "café", "aws:no": "x"}
	r := requestFor(t, p, "m-1", &provisionrv1.Wish{Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 5}, diskToKeep(5)}}})
	r.Request.Labels, r.Request.KeptDisks = labels, []uint32{2}
	launch(t, p, r)
	if err := p.EnsureFirewall(t.Context(), provider.Firewall{ClusterID: "c1", Pool: "zk", Labels: labels}); err != nil {
		t.Fatal(err)
	}
	all := map[string]map[string]string{"instance": c.instancesOf("m-1")[0].Tags, "group": c.group("c1", "zk").Tags}
	for _, v := range c.Volumes() {
		all["volume "+v.Device] = v.Tags
	}
	for _, n := range c.Interfaces() {
		all["interface"] = n.Tags
	}
	for what, tags := range all {
		hasLabels := tags["cost-center"] == "4711" && tags["Team Name"] == "café"
		if !hasLabels || tags["aws:no"] != "" || tags[provider.TagCluster] != "c1" {
			t.Errorf("%s: tags = %v, want the cluster tag and all labels except aws:no", what, tags)
		}
	}
	if len(all) != 6 {
		t.Errorf("got %d resources, want 6: an instance, a group, an interface and three volumes", len(all))
	}
}

func diskToKeep(gib uint32) *provisionrv1.Disk { return &provisionrv1.Disk{SizeGib: gib, Keep: true} }

// TestDisksHaveTheAccountsKey checks that volumes are encrypted with the given KMS key, whether they are created with the instance or
// separately.
func TestDisksHaveTheAccountsKey(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "disk-keys"))
	p := c.provider(t, "c1", nil)
	const key = "alias/machines"
	r := requestFor(t, p, "m-1", &provisionrv1.Wish{Hardware: &provisionrv1.Hardware{
		RootDisk: &provisionrv1.Disk{Key: key}, Disks: []*provisionrv1.Disk{{SizeGib: 5, Key: key}, {SizeGib: 5, Keep: true, Key: key}},
	}})
	r.Request.KeptDisks = []uint32{2}
	launch(t, p, r)
	volumes := c.Volumes()
	if len(volumes) != 3 || slices.ContainsFunc(volumes, func(v ec2test.Volume) bool { return v.Key != key || !v.Encrypted }) {
		t.Errorf("volumes = %+v, want 3, all encrypted with the key", volumes)
	}
}

// TestExistingResourcesAreSelectedByTag checks that a manifest can select the account's VPC, subnets and security groups by tag.
func TestExistingResourcesAreSelectedByTag(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	network := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "tag:Name=other", Subnets: []string{"tag:Name=other-b"}}}
	spec, err := p.EnsureNetwork(t.Context(), network)
	if err != nil || spec.GetCidr() != "10.50.0.0/16" {
		t.Fatalf("EnsureNetwork = %v, %v; want the CIDR 10.50.0.0/16", spec, err)
	}
	found, err := connect(t, p).findNetwork(t.Context(), network)
	if err != nil {
		t.Fatal(err)
	}
	// Create two groups with a tag whose value contains "=".
	var ids []string
	for _, name := range []string{"base", "monitoring"} {
		made, err := c.client(t).CreateSecurityGroup(t.Context(), &ec2.CreateSecurityGroupInput{
			GroupName: awssdk.String(name), Description: awssdk.String("ours"), VpcId: awssdk.String(found.id),
		})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, *made.GroupId)
		tags := tagsOf(map[string]string{"for": "all=machines"})
		if _, err := c.client(t).CreateTags(t.Context(), &ec2.CreateTagsInput{Resources: []string{*made.GroupId}, Tags: tags}); err != nil {
			t.Fatal(err)
		}
	}
	// Select both groups by tag, then one by name and the other by ID.
	for _, names := range [][]string{{"tag:for=all=machines"}, {"monitoring", ids[0]}} {
		id := "m-" + names[0][:1]
		made := launch(t, p, requestFor(t, p, id, &provisionrv1.Wish{Network: network, Placement: &provisionrv1.Placement{FirewallGroups: names}}))
		i := c.instancesOf(id)[0]
		inBoth := slices.Contains(i.Groups, ids[0]) && slices.Contains(i.Groups, ids[1])
		groupsOK := len(i.Groups) == 3 && inBoth && slices.Contains(i.Groups, c.group("c1", "zk").ID)
		if !groupsOK || !strings.HasSuffix(i.Zone, "b") {
			t.Errorf("%q: instance %s in %s has %v; want zone b, both groups and the pool's group", names, made.ProviderID, i.Zone, i.Groups)
		}
	}
	// A misspelled selector gets a suggestion.
	for want, wish := range map[string]*provisionrv1.Wish{
		`there is no security group "monitorin"; nearest: monitoring`: {
			Network: network, Placement: &provisionrv1.Placement{FirewallGroups: []string{"monitorin"}},
		},
		`there is no network "tag:Name=othr"; nearest: tag:Name=other`: {
			Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "tag:Name=othr"}},
		},
	} {
		wish.Os = debian()
		if _, err := p.Resolve(t.Context(), wish); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an Invalid error with %q", err, want)
		}
	}
}

// TestReservedAddress checks that a machine gets its Elastic IP address, and that its replacement gets the address only after the first
// machine is terminated.
func TestReservedAddress(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "reserved-addresses"))
	p := c.provider(t, "c1", nil)
	address := ec2test.Elastic()[0]
	request := func(machineID string) provider.LaunchRequest {
		r := requestFor(t, p, machineID, &provisionrv1.Wish{Placement: &provisionrv1.Placement{PublicAddresses: []string{address}}})
		r.Request.PublicAddress = address
		return r
	}
	first := launch(t, p, request("m-1"))
	if again := launch(t, p, request("m-1")); again.ProviderID != first.ProviderID || c.instancesOf("m-1")[0].Public.String() != address {
		t.Errorf("launched %+v, then %+v; want one instance with the Elastic IP", first, again)
	}
	if _, err := p.Launch(t.Context(), request("m-2")); provider.KindOf(err) != provider.Held || !strings.Contains(err.Error(), first.ProviderID) {
		t.Errorf("a launch while m-1 has the address: got %v, want a Held error that names m-1's instance", err)
	}
	if err := p.Terminate(t.Context(), "m-1", first.ProviderID); err != nil {
		t.Fatal(err)
	}
	launch(t, p, request("m-2"))
	if got := c.instancesOf("m-2"); len(got) != 1 || got[0].Public.String() != address {
		t.Errorf("instances of m-2 = %+v, want one with the Elastic IP", got)
	}
	notOwned := &provisionrv1.Placement{PublicAddresses: []string{"198.51.100.12"}}
	_, err := p.Resolve(t.Context(), &provisionrv1.Wish{Os: debian(), Placement: notOwned})
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), `there is no elastic address "198.51.100.12"`) {
		t.Errorf("got %v, want an Invalid error about the unknown address", err)
	}
}

// TestMetadataForContainers checks the metadata hop limit. It defaults to 1; containers behind a bridge on the machine need 2.
func TestMetadataForContainers(t *testing.T) {
	p := startFakeEC2(t, ec2test.Config{}).provider(t, "c1", nil)
	for hops, want := range map[uint32]int32{0: 1, 2: 2} {
		in, err := runInput(requestFor(t, p, "m-1", &provisionrv1.Wish{Placement: &provisionrv1.Placement{MetadataHops: hops}}).Request, nil)
		if err != nil || *in.MetadataOptions.HttpPutResponseHopLimit != want {
			t.Errorf("MetadataHops %d: got %+v, %v; want a hop limit of %d", hops, in, err, want)
		}
	}
}
