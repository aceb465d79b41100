package gce_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/api/compute/v1"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
)

const cluster = "c1"

// startFake starts an in-memory fake of Compute Engine and returns it with a provider. Call it in a synctest bubble, because its
// operations take as long as real ones.
func startFake(t *testing.T, c gcetest.Config) (*gcetest.Server, *gce.Provider) {
	t.Helper()
	c.Pipe, c.Pending, c.Running = true, time.Second, 10*time.Second
	s := gcetest.Start(t, c)
	return s, newProvider(t, s, gce.Config{})
}

func newProvider(t *testing.T, s *gcetest.Server, c gce.Config) *gce.Provider {
	t.Helper()
	c.ClusterID, c.HTTP = cluster, s.Client
	if c.Spec == nil {
		c.Spec = &provisionrv1.GceProvider{
			Project: "test-project", Region: gcetest.Region, Unauthenticated: true, Compute: &provisionrv1.Endpoint{Url: s.URL},
		}
	}
	p, err := gce.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// newWish returns the requirements of a pool of one Debian machine, modified by the given functions.
func newWish(change ...func(*provisionrv1.Wish)) *provisionrv1.Wish {
	w := &provisionrv1.Wish{ClusterId: cluster, Pool: "web", Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Count: 1}
	for _, f := range change {
		f(w)
	}
	return w
}

func withPublicIP(w *provisionrv1.Wish) { w.Placement = &provisionrv1.Placement{PublicAddress: true} }

func inNetwork(network string) func(*provisionrv1.Wish) {
	return func(w *provisionrv1.Wish) {
		w.Network = &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: network}}
	}
}

// requestFor resolves a pool's requirements and returns a launch request for the first choice of type and zone.
func requestFor(t *testing.T, p *gce.Provider, machine string, w *provisionrv1.Wish) provider.LaunchRequest {
	t.Helper()
	offer, err := p.Resolve(t.Context(), w)
	if err != nil {
		t.Fatal(err)
	}
	return provider.LaunchRequest{UserData: []byte("#cloud-config\n{}\n"), Request: &provisionrv1.LaunchRequest{
		MachineId: machine, ClusterId: cluster, ClusterName: "one", Attempt: 1, Pool: "web", Slot: "web-1", Fqdn: "web-1.provisionr.internal",
		Hardware: w.GetHardware(), Placement: w.GetPlacement(), Spot: w.GetSpot(), Choice: offer.Choices[0],
		Labels: map[string]string{"Team": "Data Eng", "provisionr-cluster": "other"},
	}}
}

func listAll(t *testing.T, p *gce.Provider) (all []provider.Instance) {
	t.Helper()
	for i, err := range p.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, i)
	}
	return all
}

// faults are the faults that TestFaults injects at random.
var faults = []gcetest.Fault{
	{DropBefore: true}, {Drop: true}, {Truncate: true}, {Before: &gcetest.Answer{Status: 503}}, {After: &gcetest.Answer{Status: 502}},
	{Before: gcetest.Throttled(time.Second)}, {After: gcetest.Throttled(0)}, {After: &gcetest.Answer{Status: 429, Reason: "rateLimitExceeded"}},
	{Delay: 40 * time.Second}, {Stale: time.Minute}, {Before: &gcetest.Answer{Status: 500, Reason: "internalError"}},
}

// TestFaults launches and terminates a machine under random API faults, and checks that there is never a duplicate or leaked instance.
// Like the control plane, it retries an attempt until its outcome is known, and starts the next attempt only after NoCapacity. Each
// call uses a new provider, as after a restart.
func TestFaults(t *testing.T) {
	model, err := gcetest.LoadModel()
	if err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runWithFaults(t, model, &lockedRand{Rand: rand.New(rand.NewPCG(seed, 1))}) })
		})
	}
}

// lockedRand is a random source with a concurrency-safe IntN. It is needed because calls that timed out still reach the server.
type lockedRand struct {
	mu sync.Mutex
	*rand.Rand
}

func (d *lockedRand) IntN(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.Rand.IntN(n)
}

func runWithFaults(t *testing.T, model *gcetest.Model, random *lockedRand) {
	s, p := startFake(t, gcetest.Config{Model: model, Lag: 3 * time.Second})
	r := requestFor(t, p, "m-0123456789abcdef", newWish())
	offer, err := p.Resolve(t.Context(), newWish())
	if err != nil {
		t.Fatal(err)
	}
	if random.IntN(2) == 0 {
		s.SetCapacity(zoneA, 0)
	}
	s.SetFault(func(gcetest.Call) gcetest.Fault {
		if random.IntN(3) > 0 {
			return gcetest.Fault{}
		}
		return faults[random.IntN(len(faults))]
	})
	retryUntilKnown := func(f func(ctx context.Context, p *gce.Provider) error) error {
		t.Helper()
		for range 200 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+random.IntN(60))*time.Second)
			err := f(ctx, newProvider(t, s, gce.Config{}))
			cancel()
			switch provider.KindOf(err) {
			case "", provider.NoCapacity:
				return err
			case provider.Unknown, provider.RateLimited:
				time.Sleep(max(time.Second, provider.AfterOf(err)))
			default:
				t.Fatalf("unexpected error of kind %s: %v", provider.KindOf(err), err)
			}
		}
		t.Fatal("no outcome after 200 calls")
		return nil
	}
	launch := func() error {
		return retryUntilKnown(func(ctx context.Context, p *gce.Provider) error { _, err := p.Launch(ctx, r); return err })
	}
	// Try the choices in order until one has capacity.
	for n := 0; launch() != nil; {
		if all := s.Instances(); len(all) > 0 {
			t.Fatalf("a refused launch made %d instances, want 0", len(all))
		}
		n++
		r.Request = proto.CloneOf(r.Request)
		r.Request.Attempt, r.Request.Choice = r.Request.Attempt+1, offer.Choices[n]
	}
	if all := s.Instances(); len(all) != 1 {
		t.Fatalf("%d instances after the launch, want 1", len(all))
	}
	_ = launch()
	if all := s.Instances(); len(all) != 1 {
		t.Fatalf("%d instances after a repeated launch, want 1", len(all))
	}
	// Terminate the machine, with or without its provider ID.
	id := []string{"", r.Request.Choice.Zone + "/pv-0123456789abcdef"}[random.IntN(2)]
	_ = retryUntilKnown(func(ctx context.Context, p *gce.Provider) error { return p.Terminate(ctx, r.Request.MachineId, id) })
	s.SetFault(nil)
	time.Sleep(time.Minute)
	if all, left := s.Instances(), s.Disks(); len(all) != 0 || len(left) != 0 {
		t.Fatalf("%d instances and %d disks are left, want none", len(all), len(left))
	}
	if i, err := newProvider(t, s, gce.Config{}).Launch(t.Context(), r); err == nil && i.State != provider.Gone {
		t.Errorf("Launch after Terminate = %v, want an error or the state Gone", i)
	}
	if all := s.Instances(); len(all) != 0 {
		t.Errorf("Launch after Terminate created an instance")
	}
}

// TestChangedChoice fails the first launch attempt for lack of capacity, and lets the second succeed in another zone. When a stale
// leader then repeats the first attempt, it must fail again, even though its zone has capacity by then.
func TestChangedChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		s.SetCapacity(zoneA, 0)
		first := requestFor(t, p, "m-0123456789abcdef", newWish())
		_, err := p.Launch(t.Context(), first)
		if provider.KindOf(err) != provider.NoCapacity || !strings.Contains(err.Error(), "ZONE_RESOURCE_POOL_EXHAUSTED") {
			t.Fatalf("without capacity: got %v, want NoCapacity with the API's error code", err)
		}
		second := provider.LaunchRequest{Request: proto.CloneOf(first.Request), UserData: first.UserData}
		second.Request.Attempt, second.Request.Choice.Zone = 2, gcetest.Region+"-b"
		i, err := p.Launch(t.Context(), second)
		isUp := i.State == provider.Running && i.Address.IsValid()
		if err != nil || i.ProviderID != gcetest.Region+"-b/pv-0123456789abcdef" || !isUp {
			t.Fatalf("second attempt = %+v, %v; want a running instance with an address in zone b", i, err)
		}
		s.SetCapacity(zoneA, -1)
		if _, err := p.Launch(t.Context(), first); provider.KindOf(err) != provider.NoCapacity {
			t.Errorf("the first attempt again: got %v, want NoCapacity", err)
		}
		if len(s.Instances()) != 1 {
			t.Errorf("%d instances, want 1", len(s.Instances()))
		}
		// Repeating the second attempt with another choice returns the existing instance.
		second.Request.Choice.Type = "n2-standard-2"
		if again, err := p.Launch(t.Context(), second); err != nil || again.ProviderID != i.ProviderID || len(s.Instances()) != 1 {
			t.Errorf("the second attempt with another type = %+v, %v; want %s as the only instance", again, err, i.ProviderID)
		}
	})
}

func TestSpotIsPreempted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		w := newWish(withPublicIP, func(w *provisionrv1.Wish) { w.Spot = &provisionrv1.Spot{Fallback: true, MaxPrice: "0.01"} })
		offer, err := p.Resolve(t.Context(), w)
		if err != nil || len(offer.Warnings) != 1 || !strings.Contains(offer.Warnings[0], "max_price") {
			t.Errorf("warnings = %v, %v; want one about max_price", offer.GetWarnings(), err)
		}
		if _, err := p.Launch(t.Context(), requestFor(t, p, "m-spot", w)); err != nil {
			t.Fatal(err)
		}
		sent := s.Requested("pv-spot")[0].Scheduling
		if sent.ProvisioningModel != "SPOT" || sent.InstanceTerminationAction != "DELETE" || *sent.AutomaticRestart {
			t.Errorf("scheduling = %+v, want SPOT, DELETE and no automatic restart", sent)
		}
		if i := listAll(t, p)[0]; i.Notice != nil || i.State != provider.Running {
			t.Errorf("before preemption: got %v, want running without a notice", i)
		}
		s.Preempt("pv-spot")
		if i := listAll(t, p)[0]; i.Notice.GetKind() != "spot" || i.State != provider.Running {
			t.Errorf("during preemption: got %v, want running with a spot notice", i)
		}
		time.Sleep(31 * time.Second)
		if all := listAll(t, p); len(all) != 0 || len(s.Disks()) != 0 {
			t.Errorf("after preemption: got %v and %d disks, want nothing", all, len(s.Disks()))
		}
	})
}

func TestMaintenanceIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		if _, err := p.Launch(t.Context(), requestFor(t, p, "m-old", newWish())); err != nil {
			t.Fatal(err)
		}
		at := time.Now().Add(24 * time.Hour).Truncate(time.Second)
		s.Change("pv-old", func(i *compute.Instance) {
			i.ResourceStatus = &compute.ResourceStatus{UpcomingMaintenance: &compute.UpcomingMaintenance{
				Type: "SCHEDULED", MaintenanceStatus: "PENDING",
				WindowStartTime: at.Format(time.RFC3339), WindowEndTime: at.Add(time.Hour).Format(time.RFC3339),
			}}
		})
		n := listAll(t, p)[0].Notice
		if n.GetKind() != "migration" || !n.GetAt().AsTime().Equal(at) || !strings.Contains(n.GetMessage(), "scheduled") {
			t.Errorf("notice = %v, want a scheduled migration at %s", n, at)
		}
		for want, restarts := range map[string]bool{"reboot": true, "maintenance": false} {
			s.Change("pv-old", func(i *compute.Instance) {
				i.Scheduling = &compute.Scheduling{OnHostMaintenance: "TERMINATE", AutomaticRestart: &restarts}
			})
			if got := listAll(t, p)[0].Notice.GetKind(); got != want {
				t.Errorf("stopped for maintenance with automaticRestart %v: got %s, want %s", restarts, got, want)
			}
		}
		s.Change("pv-old", func(i *compute.Instance) { i.Status, i.ResourceStatus = "TERMINATED", nil })
		if i := listAll(t, p)[0]; i.State != provider.Stopped || i.Notice != nil {
			t.Errorf("got %v, want a stopped instance without a notice", i)
		}
	})
}

func TestPartialListIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", newWish())); err != nil {
			t.Fatal(err)
		}
		s.SetUnreachable(gcetest.Region + "-b")
		var last error
		for _, err := range p.List(t.Context()) {
			last = err
		}
		if provider.KindOf(last) != provider.Unknown {
			t.Errorf("List with an unreachable zone: got %v, want Unknown", last)
		}
		if err := p.Terminate(t.Context(), "m-2", ""); provider.KindOf(err) != provider.Unknown {
			t.Errorf("Terminate of a machine that may be in the unreachable zone: got %v, want Unknown", err)
		}
		// An unreachable zone of another region does not affect the listing.
		s.SetUnreachable(gcetest.OtherRegion + "-a")
		if all := listAll(t, p); len(all) != 1 {
			t.Errorf("List = %v, want one instance", all)
		}
	})
}

// TestOtherRegion checks that a cluster's provider for another region of the same project neither sees nor deletes this region's
// resources.
func TestOtherRegion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", newWish())); err != nil {
			t.Fatal(err)
		}
		if err := p.EnsureFirewall(t.Context(), provider.Firewall{ClusterID: cluster, Pool: "web"}); err != nil {
			t.Fatal(err)
		}
		other := newProvider(t, s, gce.Config{Spec: &provisionrv1.GceProvider{
			Project: "test-project", Region: gcetest.OtherRegion, Unauthenticated: true, Compute: &provisionrv1.Endpoint{Url: s.URL},
		}})
		pools, err := other.Firewalls(t.Context())
		if all := listAll(t, other); len(all) != 0 || err != nil || len(pools) != 0 {
			t.Errorf("the other region has machines %v and groups %v, %v; want none", all, pools, err)
		}
		if err := other.Terminate(t.Context(), "m-1", ""); err != nil || len(s.Instances()) != 1 {
			t.Errorf("Terminate in the other region: got %v, want no error and the instance untouched", err)
		}
	})
}

// TestKeptDiskIsNoLeftover checks that a disk with Keep survives its machine, and that List does not report it as an orphan.
func TestKeptDiskIsNoLeftover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		w := newWish(func(w *provisionrv1.Wish) {
			w.Hardware = &provisionrv1.Hardware{DiskGib: 20, RootDisk: &provisionrv1.Disk{Type: "pd-ssd"}, Disks: []*provisionrv1.Disk{
				{SizeGib: 50, Type: "hyperdisk-balanced", Iops: 4000, ThroughputMibps: 200, Keep: true, Encrypted: true}, {SizeGib: 10},
			}}
		})
		if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", w)); err != nil {
			t.Fatal(err)
		}
		sent := s.Requested("pv-1")[0].Disks
		settingsOK := sent[0].InitializeParams.DiskSizeGb == 20 && sent[1].InitializeParams.ProvisionedIops == 4000
		if !settingsOK || sent[1].AutoDelete || !sent[2].AutoDelete {
			t.Errorf("disks = %+v, want a 20 GiB root disk, a kept disk with 4000 IOPS, and an auto-deleted disk", sent)
		}
		if err := p.Terminate(t.Context(), "m-1", ""); err != nil {
			t.Fatal(err)
		}
		if left := s.Disks(); len(left) != 1 || left[0].Name != "pv-1-1" || left[0].Labels["provisionr-kept-of"] != "m-1" {
			t.Errorf("disks = %v, want only pv-1-1, labelled as kept from m-1", left)
		}
		time.Sleep(time.Hour)
		if all := listAll(t, p); len(all) != 0 {
			t.Errorf("the kept disk is listed: %v", all)
		}
	})
}

// TestSlotInheritsItsLastLegacyDisk launches three successive machines as web-1. The first two use legacy requests, without KeptDisks,
// so each leaves its own disk behind. The third must attach the most recently used disk.
func TestSlotInheritsItsLastLegacyDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		w := newWish(func(w *provisionrv1.Wish) {
			w.Hardware = &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 10, Keep: true}}}
		})
		for n, kept := range [][]uint32{nil, nil, {1}} {
			r := requestFor(t, p, fmt.Sprint("m-", n), w)
			r.Request.KeptDisks = kept
			i, err := p.Launch(t.Context(), r)
			if err := errors.Join(err, p.Terminate(t.Context(), i.MachineID, "")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
		}
		if got := s.Requested("pv-2")[0].Disks[1].Source; !strings.HasSuffix(got, "/pv-1-1") {
			t.Errorf("got the disk %q, want that of m-1", got)
		}
	})
}

func TestConsoleIsTheTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", newWish())); err != nil {
			t.Fatal(err)
		}
		s.Write("pv-1", strings.Repeat("é", 1<<20)+"the end\n")
		for _, id := range []string{"", zoneA + "/pv-1"} {
			text, err := p.Console(t.Context(), "m-1", id)
			sizeOK := len(text) >= 60<<10 && len(text) <= 64<<10
			if err != nil || !sizeOK || !strings.HasSuffix(text, "éthe end\n") {
				t.Errorf("got %d bytes, %v; want the last 60 to 64 KiB", len(text), err)
			}
		}
	})
}

func TestSuspendedInstanceIsResumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", newWish())); err != nil {
			t.Fatal(err)
		}
		for status, resumes := range map[string]bool{"SUSPENDING": false, "SUSPENDED": true} {
			s.Change("pv-1", func(i *compute.Instance) { i.Status = status })
			err := p.Start(t.Context(), "m-1", "")
			if state := listAll(t, p)[0].State; (err == nil) != resumes || (state == provider.Running) != resumes {
				t.Errorf("from %s: the instance is %s, with error %v; want resumed = %t", status, state, err, resumes)
			}
		}
	})
}
