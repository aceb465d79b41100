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

// TestLabelsAreOnAll that is made, and come to a group that has been there before.
func TestLabelsAreOnAll(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	labels := map[string]string{"cost-center": "4711", "Team Name": "café", "aws:no": "x"}
	r := requestFor(t, p, "m-1", &provisionrv1.Wish{Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 5}, keep(5)}}})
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
		if tags["cost-center"] != "4711" || tags["Team Name"] != "café" || tags["aws:no"] != "" || tags[provider.TagCluster] != "c1" {
			t.Errorf("%s: %v", what, tags)
		}
	}
	if len(all) != 6 {
		t.Errorf("%d things were made", len(all))
	}
}

func keep(gib uint32) *provisionrv1.Disk { return &provisionrv1.Disk{SizeGib: gib, Keep: true} }

// TestDisksHaveTheAccountsKey whether they are made with the instance or after it.
func TestDisksHaveTheAccountsKey(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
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
		t.Errorf("volumes %+v", volumes)
	}
}

// TestWhatIsThereByTag finds the account's own network, subnets and groups.
func TestWhatIsThereByTag(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	network := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "tag:Name=other", Subnets: []string{"tag:Name=other-b"}}}
	spec, err := p.EnsureNetwork(t.Context(), network)
	if err != nil || spec.GetCidr() != "10.50.0.0/16" {
		t.Fatalf("%v, %v", spec, err)
	}
	found, err := connect(t, p).findNetwork(t.Context(), network)
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, name := range []string{"base", "monitoring"} {
		made, err := c.client(t).CreateSecurityGroup(t.Context(), &ec2.CreateSecurityGroupInput{
			GroupName: awssdk.String(name), Description: awssdk.String("ours"), VpcId: awssdk.String(found.id),
		})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, *made.GroupId)
		if _, err := c.client(t).CreateTags(t.Context(), &ec2.CreateTagsInput{Resources: []string{*made.GroupId}, Tags: tagsOf(map[string]string{"for": "all=machines"})}); err != nil {
			t.Fatal(err)
		}
	}
	for _, names := range [][]string{{"tag:for=all=machines"}, {"monitoring", ids[0]}} {
		id := "m-" + names[0][:1]
		made := launch(t, p, requestFor(t, p, id, &provisionrv1.Wish{Network: network, Placement: &provisionrv1.Placement{FirewallGroups: names}}))
		i := c.instancesOf(id)[0]
		if len(i.Groups) != 3 || !slices.Contains(i.Groups, ids[0]) || !slices.Contains(i.Groups, ids[1]) || !slices.Contains(i.Groups, c.group("c1", "zk").ID) || !strings.HasSuffix(i.Zone, "b") {
			t.Errorf("%q: instance %s in %s has %v", names, made.ProviderID, i.Zone, i.Groups)
		}
	}
	for want, wish := range map[string]*provisionrv1.Wish{
		`there is no security group "monitorin"; nearest: monitoring`:  {Network: network, Placement: &provisionrv1.Placement{FirewallGroups: []string{"monitorin"}}},
		`there is no network "tag:Name=othr"; nearest: tag:Name=other`: {Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "tag:Name=othr"}}},
	} {
		wish.Os = debian()
		if _, err := p.Resolve(t.Context(), wish); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%v", err)
		}
	}
}

// TestReservedAddress: a machine has it, the next of its slot gets it after it, and nobody takes it from another.
func TestReservedAddress(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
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
		t.Errorf("%+v, then %+v", first, again)
	}
	if _, err := p.Launch(t.Context(), request("m-2")); provider.KindOf(err) != provider.Held || !strings.Contains(err.Error(), first.ProviderID) {
		t.Errorf("a launch while m-1 has the address: %v", err)
	}
	if err := p.Terminate(t.Context(), "m-1", first.ProviderID); err != nil {
		t.Fatal(err)
	}
	launch(t, p, request("m-2"))
	if got := c.instancesOf("m-2"); len(got) != 1 || got[0].Public.String() != address {
		t.Errorf("%+v", got)
	}
	_, err := p.Resolve(t.Context(), &provisionrv1.Wish{Os: debian(), Placement: &provisionrv1.Placement{PublicAddresses: []string{"198.51.100.12"}}})
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), `there is no elastic address "198.51.100.12"`) {
		t.Errorf("%v", err)
	}
}

// TestMetadataForContainers: one hop more reaches what is behind the machine's own bridge.
func TestMetadataForContainers(t *testing.T) {
	p := startCloud(t, ec2test.Config{}).provider(t, "c1", nil)
	for hops, want := range map[uint32]int32{0: 1, 2: 2} {
		in, err := runInput(requestFor(t, p, "m-1", &provisionrv1.Wish{Placement: &provisionrv1.Placement{MetadataHops: hops}}).Request, nil)
		if err != nil || *in.MetadataOptions.HttpPutResponseHopLimit != want {
			t.Errorf("%d: %+v, %v", hops, in, err)
		}
	}
}
