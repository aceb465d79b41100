package aws

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const machine = "m-aaaabbbbccccdddd"

// TestOneInstanceWhateverHappens injects a fault before or after the fake EC2 executes the first RunInstances call. A new provider, as
// after a crash, then retries the launch. There must be exactly one instance.
func TestOneInstanceWhateverHappens(t *testing.T) {
	for name, fault := range map[string]ec2test.Fault{
		"dropped after launch":         {After: ec2test.Dropped()},
		"throttled after launch":       {After: ec2test.Throttled()},
		"unavailable after launch":     {After: ec2test.Unavailable()},
		"bad gateway after launch":     {After: ec2test.BadGateway()},
		"truncated response":           {Truncate: true},
		"dropped before launch":        {Before: ec2test.Dropped()},
		"throttled before launch":      {Before: ec2test.Throttled()},
		"internal error before launch": {Before: ec2test.Internal()},
		"internal error after launch":  {After: ec2test.Internal()},
	} {
		t.Run(name, func(t *testing.T) {
			c := startFakeEC2(t, ec2test.Config{})
			request := requestFor(t, c.provider(t, "c1", nil), machine, &provisionrv1.Wish{})
			c.Inject(func(call ec2test.Call) ec2test.Fault {
				if call.Action == "RunInstances" && call.N == 1 {
					return fault
				}
				return ec2test.Fault{}
			})
			_, err := c.provider(t, "c1", nil).Launch(t.Context(), request)
			if kind := provider.KindOf(err); kind != provider.Unknown && kind != provider.RateLimited {
				t.Errorf("first Launch: got %v, want Unknown or RateLimited", err)
			}
			restarted := c.provider(t, "c1", nil) // has no memory of the first call
			first, err := restarted.Launch(t.Context(), request)
			if err != nil {
				t.Fatal(err)
			}
			second, err := restarted.Launch(t.Context(), request)
			if err != nil || second.ProviderID != first.ProviderID {
				t.Errorf("third Launch = %v, %v; want instance %s", second, err, first.ProviderID)
			}
			if all := c.Instances(); len(all) != 1 || all[0].ID != first.ProviderID || all[0].Token != machine {
				t.Errorf("instances = %v, want only %s, with the machine ID as client token", all, first.ProviderID)
			}
		})
	}
}

func TestChangedParametersAreRefused(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	request := requestFor(t, p, machine, &provisionrv1.Wish{})
	before := proto.CloneOf(request.Request)
	if _, err := p.Launch(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(before, request.Request) {
		t.Errorf("Launch modified the caller's request: %v", request.Request)
	}
	request.UserData = []byte("#cloud-config\n{a: b}\n")
	_, err := p.Launch(t.Context(), request)
	if provider.KindOf(err) != provider.Unknown || !strings.Contains(err.Error(), "other parameters") {
		t.Errorf("other user-data with the same token: got %v, want an Unknown error about other parameters", err)
	}
	if len(c.Instances()) != 1 {
		t.Errorf("instances = %v, want 1", c.Instances())
	}
}

// TestTerminatedIsNotReplayed repeats a launch after the machine was terminated, as a deposed leader might. The launch must fail,
// whether EC2 rejects the used client token or replays its original response.
func TestTerminatedIsNotReplayed(t *testing.T) {
	for _, replay := range []bool{false, true} {
		c := startFakeEC2(t, ec2test.Config{ReplayTerminated: replay})
		p := c.provider(t, "c1", nil)
		request := requestFor(t, p, machine, &provisionrv1.Wish{})
		i, err := p.Launch(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Terminate(t.Context(), machine, i.ProviderID); err != nil {
			t.Fatal(err)
		}
		late, err := c.provider(t, "c1", nil).Launch(t.Context(), request)
		if provider.KindOf(err) != provider.Unknown || !strings.Contains(err.Error(), "terminated") {
			t.Errorf("replay %t: late Launch = %v, %v; want an Unknown error that says terminated", replay, late, err)
		}
		if len(c.Instances()) != 1 || len(listByMachine(t, p)) != 0 {
			t.Errorf("replay %t: instances = %v, want only the terminated instance, and none listed", replay, c.Instances())
		}
	}
}

// TestNextChoice tries the choices of type, zone and market from Resolve in order, one per attempt, until one has capacity. A further
// attempt must return the existing instance.
func TestNextChoice(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	wish := &provisionrv1.Wish{Hardware: &provisionrv1.Hardware{Types: []string{"m7i.large", "m5.large"}}, Spot: &provisionrv1.Spot{Fallback: true}}
	request := requestFor(t, p, machine, wish)
	offer, err := p.Resolve(t.Context(), wish)
	if err != nil {
		t.Fatal(err)
	}
	c.SetSpotCapacity("", "", 0)
	c.SetCapacity("m7i.large", "", 0)
	failedAttempts := 0
	var made provider.Instance
	for n, choice := range offer.GetChoices() {
		request.Request.Attempt, request.Request.Choice = uint32(n+1), choice
		if made, err = p.Launch(t.Context(), request); err == nil {
			break
		}
		if provider.KindOf(err) != provider.NoCapacity {
			t.Fatalf("choice %d: %v", n, err)
		}
		failedAttempts++
	}
	if want := 3*2 + 3; failedAttempts != want { // spot and on demand of the first type in three zones, spot of the second
		t.Errorf("%d choices had no capacity, want %d", failedAttempts, want)
	}
	all := c.Instances()
	if len(all) != 1 || all[0].Type != "m5.large" || all[0].Spot {
		t.Fatalf("instances = %+v, want one on-demand m5.large", all)
	}
	request.Request.Attempt++
	if again, err := c.provider(t, "c1", nil).Launch(t.Context(), request); err != nil || again.ProviderID != made.ProviderID {
		t.Errorf("further attempt = %v, %v; want instance %s", again, err, made.ProviderID)
	}
}

// TestLaunchAppliesPoolSettings launches a machine with disk, placement, spot and label settings, and checks the resources in EC2.
func TestLaunchAppliesPoolSettings(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "identity"))
	p := c.provider(t, "c1", nil)
	request := requestFor(t, p, machine, &provisionrv1.Wish{
		Hardware: &provisionrv1.Hardware{
			Types: []string{"m5.large"}, DiskGib: 20, RootDisk: &provisionrv1.Disk{Type: "gp3", Iops: 4000, Encrypted: true},
			Disks: []*provisionrv1.Disk{{SizeGib: 100, Keep: true}, {SizeGib: 50, Type: "io2", Iops: 1000}},
		},
		Placement: &provisionrv1.Placement{Zones: []string{"eu-central-1b"}, PublicAddress: true, KeyPair: "ops", Identity: "machines"},
		Spot:      &provisionrv1.Spot{MaxPrice: "0.5"},
	})
	request.Request.Labels = map[string]string{"team": "search"}
	made, err := p.Launch(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	i := c.Instances()[0]
	for want, ok := range map[string]bool{
		"zone eu-central-1b":        i.Zone == "eu-central-1b",
		"a spot instance":           i.Spot,
		"key pair ops":              i.KeyName == "ops",
		"instance profile machines": strings.HasSuffix(i.Profile, "machines"),
		"IMDSv2 required":           i.HTTPTokens == "required",
		"a public address":          i.Public.IsValid(),
		"the address from Launch":   i.Address == made.Address,
		"the tag team=search":       i.Tags["team"] == "search",
		"the slot tag zk-1":         i.Tags[provider.TagSlot] == "zk-1",
		"the request's user-data":   string(i.UserData) == string(request.UserData),
	} {
		if !ok {
			t.Errorf("instance = %+v, launched as %+v; want %s", i, made, want)
		}
	}
	if group := c.group("c1", "zk"); len(i.Groups) != 1 || i.Groups[0] != group.ID {
		t.Errorf("security groups = %v, want only the pool's group", i.Groups)
	}
	bySize := map[int]ec2test.Volume{}
	for _, v := range c.Volumes() {
		if v.Tags[provider.TagMachine] != machine || v.Tags[provider.TagCluster] != "c1" {
			t.Errorf("volume %s has the tags %v, want the machine and cluster tags", v.ID, v.Tags)
		}
		bySize[v.Size] = v
	}
	if root := bySize[20]; root.Type != "gp3" || root.IOPS != 4000 || !root.Encrypted || !root.DeleteOnTermination {
		t.Errorf("root disk = %+v, want encrypted gp3 with 4000 IOPS, deleted on termination", root)
	}
	if kept := bySize[100]; kept.DeleteOnTermination || kept.Device != "/dev/sdf" {
		t.Errorf("first data disk = %+v, want /dev/sdf, not deleted on termination", kept)
	}
	if second := bySize[50]; second.Type != "io2" || second.IOPS != 1000 {
		t.Errorf("second data disk = %+v, want io2 with 1000 IOPS", second)
	}
	for _, n := range c.Interfaces() {
		if n.Tags[provider.TagMachine] != machine {
			t.Errorf("interface %s has the tags %v, want the machine tag", n.ID, n.Tags)
		}
	}
	// The disk with Keep survives both the termination and the second call, which deletes leftover resources.
	for range 2 {
		if err := p.Terminate(t.Context(), machine, made.ProviderID); err != nil {
			t.Fatal(err)
		}
	}
	if all := c.Volumes(); len(all) != 1 || all[0].Size != 100 || len(c.Interfaces()) != 0 {
		t.Errorf("volumes = %+v, interfaces = %+v; want only the 100 GiB volume", all, c.Interfaces())
	}
	if all := listByMachine(t, p); len(all) != 0 {
		t.Errorf("List = %v, want nothing", all)
	}
}

// TestListShowsWhatWasLaunched checks that, while DescribeInstances returns nothing, List includes an instance that this provider
// launched, until the provider terminates it.
func TestListShowsWhatWasLaunched(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	request := requestFor(t, p, machine, &provisionrv1.Wish{})
	c.Inject(func(call ec2test.Call) ec2test.Fault {
		return ec2test.Fault{Empty: call.Action == "DescribeInstances"}
	})
	made, err := p.Launch(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	if got := listByMachine(t, p)[machine]; got.ProviderID != made.ProviderID || got.State != provider.Starting || got.Address != made.Address {
		t.Errorf("launched %+v, listed %+v; want the same instance, starting", made, got)
	}
	if all := listByMachine(t, c.provider(t, "c1", nil)); len(all) != 0 {
		t.Errorf("another provider lists %v, want nothing", all)
	}
	// Terminate finds the instance in the provider's record of recent launches.
	if err := p.Terminate(t.Context(), machine, ""); err != nil {
		t.Fatal(err)
	}
	if all := c.Instances(); all[0].Alive() || len(listByMachine(t, p)) != 0 {
		t.Errorf("after Terminate, instance = %+v and List = %v; want it terminated and not listed", all[0], listByMachine(t, p))
	}
}

func TestRecentLaunchesExpire(t *testing.T) {
	var r recentLaunches
	now := time.Now()
	r.add(provider.Instance{MachineID: "m-1", ProviderID: "i-1"}, now)
	r.add(provider.Instance{MachineID: "m-1", ProviderID: "i-1"}, now.Add(consistencyWindow)) // does not extend the expiry
	if got := r.instanceIDs("m-1", now.Add(consistencyWindow)); len(got) != 1 {
		t.Errorf("within the window: got %v, want i-1", got)
	}
	if got := r.unseen(nil, now.Add(consistencyWindow+1)); len(got) != 0 {
		t.Errorf("after the window: got %v, want nothing", got)
	}
	r.add(provider.Instance{MachineID: "m-2", ProviderID: "i-2"}, now.Add(2*consistencyWindow))
	if len(r.byID) != 1 {
		t.Errorf("stored launches = %v, want only i-2", r.byID)
	}
}

// TestTerminateChecksOwnership checks that an instance is not terminated when its ID is passed for another cluster or machine.
func TestTerminateChecksOwnership(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	request := requestFor(t, p, machine, &provisionrv1.Wish{})
	made, err := p.Launch(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	for _, foreign := range []struct{ cluster, machine string }{{"c2", machine}, {"c1", "m-other"}} {
		if err := c.provider(t, foreign.cluster, nil).Terminate(t.Context(), foreign.machine, made.ProviderID); err != nil {
			t.Error(err)
		}
	}
	if err := p.Terminate(t.Context(), "", made.ProviderID); provider.KindOf(err) != provider.Invalid {
		t.Errorf("Terminate without a machine ID: got %v, want Invalid", err)
	}
	if !c.Instances()[0].Alive() {
		t.Error("the instance was terminated, want it alive")
	}
	if err := p.Prune(t.Context(), machine, "i-0123456789abcdef0"); provider.KindOf(err) != provider.Unknown || !c.Instances()[0].Alive() {
		t.Errorf("Prune that keeps a nonexistent instance: got %v, want Unknown and the real instance alive", err)
	}
}

func TestConsole(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	made, err := p.Launch(t.Context(), requestFor(t, p, machine, &provisionrv1.Wish{}))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.SetConsole(made.ProviderID, "booting\n\xffLinux\n"); err != nil {
		t.Fatal(err)
	}
	if text, err := p.Console(t.Context(), machine, made.ProviderID); err != nil || text != "booting\nLinux\n" {
		t.Errorf("Console = %q, %v; want the output without the invalid byte", text, err)
	}
}
