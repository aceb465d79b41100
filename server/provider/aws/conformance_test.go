package aws

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// noQuota is the reason for skipping the conformance case that expects Resolve to check the quota.
const noQuota = "EC2's API does not tell the quota of vCPUs (Service Quotas does): a launch finds out"

// TestConforms runs the conformance suite that all providers share against the fake EC2 server.
func TestConforms(t *testing.T) {
	c := suiteConfig(t, startFakeEC2(t, ec2test.Config{Seed: 1, TerminatedFor: time.Second}))
	if !depth.Full() {
		c.Many = 20 // TestConformsSlowly covers lists of several pages.
	}
	providertest.Run(t, c)
}

// TestConformsSlowly runs the suite in virtual time against a fake EC2 whose state changes take time, whose pages are short, and which
// responds to a repeated client token with the original instance even after it was terminated.
func TestConformsSlowly(t *testing.T) { providertest.RunVirtual(t, slowSuite) }

func slowSuite(t *testing.T) providertest.Config {
	c := suiteConfig(t, startInMemoryEC2(t, ec2test.Config{
		Seed: 2, ShortPages: true, ReplayTerminated: true,
		BootTime: 50 * time.Millisecond, ShutdownTime: 100 * time.Millisecond, VolumeTime: 20 * time.Millisecond,
	}))
	c.Many = 100
	c.Without[providertest.Pagination] = "the case counts the calls for full pages"
	c.Without[providertest.KeptDiskFaults] = "it repeats a launch for each of its calls, and here most of them wait"
	return c
}

// suiteConfig returns the conformance suite's configuration, with the hooks through which it controls and inspects the fake EC2.
func suiteConfig(t *testing.T, c *fakeEC2) providertest.Config {
	writeWrongProfile(t)
	c.Enforce(ec2test.Documented(t, "image-parameter", "bake")) // the misspelled parameter below needs image-parameter
	c.Expect("AuthFailure")                                     // caused by the cases with wrong credentials
	return providertest.Config{
		Name: "aws", Public: true,
		New: func(t *testing.T, cluster string) provider.Provider { return c.provider(t, cluster, nil) },
		Network: &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "default", Generation: 1}, Spec: &provisionrv1.NetworkSpec{Provider: "aws"},
		},
		Typos: []providertest.Typo{
			{Name: "zone", Nearest: c.Config().Region + "a", Change: func(w *provisionrv1.Wish) {
				w.Placement = &provisionrv1.Placement{Zones: []string{c.Config().Region + "aa"}}
			}},
			{Name: "volume type", Nearest: "gp3", Change: func(w *provisionrv1.Wish) {
				w.Hardware = &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Type: "gp33"}}
			}},
			{Name: "key pair", Nearest: "ops", Change: func(w *provisionrv1.Wish) { w.Placement = &provisionrv1.Placement{KeyPair: "opps"} }},
			{Name: "image", Nearest: "ami-0", Change: func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Id: "ami-0123456789abcdef0"} }},
			{Name: "parameter", Nearest: "/aws/service/debian/x", Change: func(w *provisionrv1.Wish) {
				w.Image = &provisionrv1.Image{Parameter: "/aws/service/debian/x"}
			}},
			{Name: "network", Nearest: "vpc-", Change: func(w *provisionrv1.Wish) {
				w.Network = &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "vpc-0123456789abcdef0"}}
			}},
		},
		Timeout: 20 * time.Second,
		Without: map[providertest.Case]string{
			providertest.ResolveQuota:    noQuota,
			providertest.QuotaCountsOnce: "a check tries calls that the suite's policy forbids: see TestCheckQuota",
		},
		Cloud: providertest.Controls{
			Capacity: func(t *testing.T, more int) {
				c.SetCapacity("", "", more)
				t.Cleanup(func() { c.SetCapacity("", "", -1) })
			},
			Quota: func(t *testing.T, more int) {
				const cpus, plenty = 2, 100000 // every instance type chosen by default has 2 vCPUs
				c.SetQuota(more * cpus)
				t.Cleanup(func() { c.SetQuota(plenty) })
			},
			Throttle:     func(_ *testing.T, calls int, _ time.Duration) { c.Throttle("", calls) },
			LoseResponse: c.loseResponse,
			Fail: func(_ *testing.T, skip, calls int) {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.callsBeforeFailure, c.callsToFail = skip, calls
			},
			Watch: func(_ *testing.T, f func()) func() {
				set := func(f func()) {
					c.mu.Lock()
					defer c.mu.Unlock()
					c.onCall = f
				}
				set(f)
				return func() { set(nil) }
			},
			Calls: func() (n uint64) {
				for _, calls := range c.Calls() {
					n += uint64(calls)
				}
				return n
			},
			Limited:   func(p provider.Provider) uint64 { return p.(*Provider).limiter.Calls() },
			Fill:      c.launchMany,
			Duplicate: func(t *testing.T, cluster, machineID string) { c.directLauncher(t, cluster)(machineID) },
			Stored:    func() int { return len(c.Stored()) },
			PowerOff: func(t *testing.T, _, machineID string) {
				if err := c.PowerOff(c.instancesOf(machineID)[0].ID); err != nil {
					t.Fatal(err)
				}
			},
			Leftover: c.createLeftover,
			Twin:     c.duplicateDisk,
			Sent:     c.sentChoice,
			Restarts: func(machineID string) int { return c.instancesOf(machineID)[0].Reboots },
			Rules:    c.inboundRules,
			AddRule:  c.addRule,
			NoCredentials: func(t *testing.T, cluster string) provider.Provider {
				return c.provider(t, cluster, func(c *Config) { c.Spec.Profile = "nobody" })
			},
			WrongCredentials: func(t *testing.T, cluster string) provider.Provider {
				return c.provider(t, cluster, func(c *Config) { c.Spec.Profile = "wrong" })
			},
			Secrets: []string{wrongSecret, c.Config().SecretAccessKey},
		},
	}
}

// duplicateDisk creates a second volume with the same slot and number as a kept disk, and returns its ID.
func (c *fakeEC2) duplicateDisk(t *testing.T, cluster string, original *provisionrv1.KeptDisk) string {
	tags := diskTags(&provisionrv1.LaunchRequest{ClusterId: cluster, Slot: original.Slot}, original.Number)
	out, err := c.client(t).CreateVolume(t.Context(), &ec2.CreateVolumeInput{
		AvailabilityZone: &original.Zone, Size: new(int32(original.SizeGib)),
		TagSpecifications: []types.TagSpecification{{ResourceType: types.ResourceTypeVolume, Tags: tags}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return *out.VolumeId
}

const wrongSecret = "not/the/secret+of+this+key000000000000000"

// writeWrongProfile sets up a shared credentials file with the profile "wrong", whose credentials the fake EC2 rejects.
func writeWrongProfile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials")
	text := "[wrong]\naws_access_key_id = AKIAWRONGWRONGWRONG0\naws_secret_access_key = " + wrongSecret + "\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", path)
}

// loseResponse makes the fake EC2 carry out the operation's next call but drop the response.
func (c *fakeEC2) loseResponse(_ *testing.T, op providertest.Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	actions := map[providertest.Op]string{
		providertest.LaunchOp:      "RunInstances",
		providertest.TerminateOp:   "TerminateInstances",
		providertest.FirewallOp:    "AuthorizeSecurityGroupIngress",
		providertest.CaptureOp:     "CreateImage",
		providertest.DeleteImageOp: "DeregisterImage",
	}
	c.dropResponse[actions[op]] = true
}

// directLauncher returns a function that launches an instance with a machine's tags, bypassing the provider, and returns its ID.
func (c *fakeEC2) directLauncher(t *testing.T, cluster string) func(machineID string) string {
	t.Helper()
	p := c.provider(t, cluster, nil)
	image, err := connect(t, p).findImage(t.Context(), debian(), nil, "amd64")
	if err != nil {
		t.Fatal(err)
	}
	client := c.client(t)
	return func(machineID string) string {
		out, err := client.RunInstances(t.Context(), &ec2.RunInstancesInput{
			MinCount: awssdk.Int32(1), MaxCount: awssdk.Int32(1), ImageId: pointer(image.id), InstanceType: types.InstanceTypeT3Micro,
			TagSpecifications: []types.TagSpecification{{
				ResourceType: types.ResourceTypeInstance,
				Tags:         tagsOf(map[string]string{provider.TagCluster: cluster, provider.TagMachine: machineID}),
			}},
		})
		if err != nil {
			t.Error(err)
			return ""
		}
		return awssdk.ToString(out.Instances[0].InstanceId)
	}
}

// launchMany launches instances for n machines concurrently. It returns the machine IDs and a function that terminates the instances.
func (c *fakeEC2) launchMany(t *testing.T, cluster string, n int) (machines []string, terminateAll func()) {
	t.Helper()
	var wait sync.WaitGroup
	run := c.directLauncher(t, cluster)
	ids := make([]string, n)
	machines = make([]string, n)
	for worker := range 8 {
		wait.Go(func() {
			for i := worker; i < n; i += 8 {
				machines[i] = fmt.Sprintf("m-fill%012d", i)
				ids[i] = run(machines[i])
			}
		})
	}
	wait.Wait()
	return machines, func() {
		ctx, client := context.WithoutCancel(t.Context()), c.client(t)
		for len(ids) > 0 {
			batch := ids[:min(100, len(ids))]
			ids = ids[len(batch):]
			if _, err := client.TerminateInstances(ctx, &ec2.TerminateInstancesInput{InstanceIds: batch}); err != nil {
				t.Error(err)
			}
		}
	}
}

// createLeftover creates a volume that outlives its instance without being tagged as a kept disk.
func (c *fakeEC2) createLeftover(t *testing.T, cluster, machineID string) {
	t.Helper()
	offer, err := c.provider(t, cluster, nil).Resolve(t.Context(), &provisionrv1.Wish{Os: debian()})
	if err != nil {
		t.Fatal(err)
	}
	choice := offer.GetChoices()[0]
	out, err := c.client(t).RunInstances(t.Context(), &ec2.RunInstancesInput{
		MinCount: awssdk.Int32(1), MaxCount: awssdk.Int32(1), ImageId: pointer(choice.GetImage()), InstanceType: types.InstanceTypeT3Micro,
		BlockDeviceMappings: []types.BlockDeviceMapping{{
			DeviceName: pointer(choice.GetRootDevice()), Ebs: &types.EbsBlockDevice{DeleteOnTermination: awssdk.Bool(false)},
		}},
		TagSpecifications: []types.TagSpecification{{
			ResourceType: types.ResourceTypeVolume, Tags: tagsOf(map[string]string{provider.TagCluster: cluster, provider.TagMachine: machineID}),
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.client(t).TerminateInstances(t.Context(), &ec2.TerminateInstancesInput{InstanceIds: []string{*out.Instances[0].InstanceId}})
	if err != nil {
		t.Fatal(err)
	}
}

// sentChoice returns the launch parameters that the fake EC2 recorded for a machine's latest instance.
func (c *fakeEC2) sentChoice(t *testing.T, machineID string) *provisionrv1.Choice {
	t.Helper()
	all := c.instancesOf(machineID)
	if len(all) == 0 {
		t.Fatalf("there is no instance of %s", machineID)
	}
	i := all[len(all)-1]
	return &provisionrv1.Choice{Image: i.Image, Type: i.Type, Zone: i.Zone, Network: i.VPC, Subnet: i.Subnet, Groups: i.Groups, Spot: i.Spot}
}

// inboundRules returns the inbound rules of a pool's group, and whether the group exists. It parses the fake EC2's own text form, such
// as "in tcp 22-22 10.0.0.0/8".
func (c *fakeEC2) inboundRules(t *testing.T, cluster, pool string) ([]provider.FirewallRule, bool) {
	t.Helper()
	group := c.group(cluster, pool)
	if group == nil {
		return nil, false
	}
	pools := map[string]string{}
	for _, g := range c.Groups() {
		pools[g.ID] = g.Tags[provider.TagPool]
	}
	var all []provider.FirewallRule
	for _, text := range group.Rules {
		fields := strings.Fields(text)
		if fields[0] != "in" {
			continue
		}
		rule := provider.FirewallRule{Protocol: map[string]string{"-1": "all", "icmpv6": "icmp6"}[fields[1]]}
		if rule.Protocol == "" {
			rule.Protocol = fields[1]
		}
		if source := fields[len(fields)-1]; strings.HasPrefix(source, "sg-") {
			rule.Pool = pools[source]
		} else {
			rule.From = netip.MustParsePrefix(source)
		}
		if len(fields) == 4 && fields[2] != "-1--1" {
			first, last, _ := strings.Cut(fields[2], "-")
			for _, port := range []struct {
				to   *uint16
				text string
			}{{&rule.First, first}, {&rule.Last, last}} {
				n, err := strconv.ParseUint(port.text, 10, 16)
				if err != nil {
					t.Fatalf("rule %q: %v", text, err)
				}
				*port.to = uint16(n)
			}
		}
		all = append(all, rule)
	}
	return all, true
}

func (c *fakeEC2) addRule(t *testing.T, cluster, pool string, r provider.FirewallRule) {
	t.Helper()
	ec2Rule, err := ruleOf(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.client(t).AuthorizeSecurityGroupIngress(t.Context(), &ec2.AuthorizeSecurityGroupIngressInput{
		GroupId: pointer(c.group(cluster, pool).ID), IpPermissions: permissions([]rule{ec2Rule}),
	})
	if err != nil {
		t.Fatal(err)
	}
}
