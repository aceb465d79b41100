package sim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

func newSim(t *testing.T, c sim.Config) *sim.Provider {
	t.Helper()
	c.ClusterID = "c"
	p, err := sim.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func launchRequest(n int, choice *provisionrv1.Choice) provider.LaunchRequest {
	return provider.LaunchRequest{Request: &provisionrv1.LaunchRequest{
		MachineId: fmt.Sprintf("m-%03d", n), ClusterId: "c", Attempt: 1, Pool: "web", Choice: choice,
	}}
}

func countListed(t *testing.T, p provider.Provider) (n int) {
	t.Helper()
	for _, err := range p.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	return n
}

// TestConforms runs the conformance suite on a cloud from New, with a hundred times EC2's rate limits and machines that run until
// halted.
func TestConforms(t *testing.T) { providertest.RunVirtual(t, suite) }

func suite(t *testing.T) providertest.Config {
	limits := sim.EC2Limits()
	for op, b := range limits {
		limits[op] = provider.Bucket{Size: 100 * b.Size, Rate: 100 * b.Rate}
	}
	p, err := sim.New(sim.Config{ClusterID: "any", Limits: limits, Spec: &provisionrv1.SimProvider{
		Latency: durationpb.New(2 * time.Millisecond), Boot: durationpb.New(time.Millisecond), Consistency: durationpb.New(20 * time.Millisecond),
	}, Boot: func(ctx context.Context, _ sim.Machine) error {
		<-ctx.Done()
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Cloud().Close)
	const none = "a simulated cloud has no credentials"
	return providertest.Config{
		New:   func(_ *testing.T, cluster string) provider.Provider { return p.Cloud().Provider(cluster) },
		Typos: providertest.SimTypos(), Cloud: providertest.SimControls(p.Cloud()),
		Without: map[providertest.Case]string{providertest.MissingCredentials: none, providertest.RefusedCredentials: none},
	}
}

// Concurrent calls are never throttled if the provider's limiter matches the cloud's limits, and are throttled if the cloud is
// stricter.
func TestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSim(t, sim.Config{})
		began := time.Now()
		const machines = 25
		var wait sync.WaitGroup
		for n := range machines {
			wait.Go(func() {
				if _, err := p.Launch(t.Context(), launchRequest(n, nil)); err != nil {
					t.Error(err)
				}
			})
		}
		wait.Wait()
		minimum := launchMinimum(machines, sim.EC2Limits()["launch"])
		if took := time.Since(began); minimum != 10*time.Second || took < minimum || took > minimum+time.Second {
			t.Errorf("%d launches took %s; the buckets allow %s", machines, took, minimum)
		}

		// Lower the cloud's limit after the provider has created its limiter, so that the provider calls too fast.
		strictCloud := &sim.Cloud{Limits: map[string]provider.Bucket{"launch": {Size: 1, Rate: 0.1}}}
		tooFast := strictCloud.Provider("c")
		strictCloud.Limits = map[string]provider.Bucket{"launch": {Size: 1, Rate: 0.01}}
		if _, err := tooFast.Launch(t.Context(), launchRequest(0, nil)); err != nil {
			t.Fatal(err)
		}
		_, err := tooFast.Launch(t.Context(), launchRequest(1, nil))
		if provider.KindOf(err) != provider.RateLimited || provider.AfterOf(err) < 80*time.Second {
			t.Errorf("a call over the limit: got %v with a delay of %s, want RateLimited with at least 80 s", err, provider.AfterOf(err))
		}
	})
}

func TestLaunchRateScalesAllLimits(t *testing.T) {
	for rate, want := range map[float64][2]provider.Bucket{
		0:   {{Size: 5, Rate: 2}, {Size: 100, Rate: 5}},
		0.2: {{Size: 1, Rate: 0.2}, {Size: 10, Rate: 0.5}},
		200: {{Size: 500, Rate: 200}, {Size: 10000, Rate: 500}},
	} {
		p, err := sim.New(sim.Config{ClusterID: "any", Spec: &provisionrv1.SimProvider{LaunchesPerSecond: rate}})
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]provider.Bucket{p.Cloud().Limits["launch"], p.Cloud().Limits["terminate"]}; got != want {
			t.Errorf("at %v launches a second, launches and terminations are limited to %v, want %v", rate, got, want)
		}
	}
}

func TestListsLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cloud := &sim.Cloud{Lag: 10 * time.Second}
		p := cloud.Provider("c")
		for n := range 20 {
			if _, err := p.Launch(t.Context(), launchRequest(n, nil)); err != nil {
				t.Fatal(err)
			}
		}
		early := countListed(t, p)
		time.Sleep(10 * time.Second)
		if late := countListed(t, p); early >= 20 || late != 20 {
			t.Errorf("%d machines are listed at once, %d after the lag; want fewer than 20, then 20", early, late)
		}
		if err := p.Terminate(t.Context(), "m-000", ""); err != nil {
			t.Fatal(err)
		}
		early = countListed(t, p)
		time.Sleep(10 * time.Second)
		if late := countListed(t, p); early != 20 || late != 19 || len(cloud.Instances()) != 19 {
			t.Errorf("after a termination %d machines are listed at once, %d after the lag; want 20, then 19", early, late)
		}
	})
}

// The same seed makes the same calls fail, whatever their order.
func TestFaultsRepeat(t *testing.T) {
	outcomes := func(seed uint64, order []int) map[int]string {
		cloud := &sim.Cloud{Seed: seed, FaultRate: 0.5}
		p, out := cloud.Provider("c"), map[int]string{}
		for _, n := range order {
			_, err := p.Launch(t.Context(), launchRequest(n, nil))
			out[n] = fmt.Sprintf("%v, launched %d", err, cloud.Launched(launchRequest(n, nil).Request.MachineId))
		}
		return out
	}
	var order []int
	for n := range 40 {
		order = append(order, n)
	}
	first := outcomes(7, order)
	slices.Reverse(order)
	if diff := cmp.Diff(first, outcomes(7, order)); diff != "" {
		t.Errorf("the same seed, another order:\n%s", diff)
	}
	if cmp.Equal(first, outcomes(8, order)) {
		t.Error("another seed makes no difference")
	}
	kinds := map[string]int{}
	for _, o := range first {
		kinds[o]++
	}
	if len(kinds) != 3 {
		t.Errorf("outcomes = %v, want three kinds: success, failure before the launch and failure after it", kinds)
	}
}

func TestCapacityByZoneAndType(t *testing.T) {
	cloud := &sim.Cloud{}
	p := cloud.Provider("c")
	offer, err := p.Resolve(t.Context(), &provisionrv1.Wish{
		Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Hardware: &provisionrv1.Hardware{Types: []string{"s1.large"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	cloud.SetCapacity("sim-a", "s1.large", 1)
	cloud.SetCapacity("sim-b", "", 0)
	refused := 0
	// The choices are the zones sim-a, sim-b and sim-c. The second launch in sim-a and the launch in sim-b must fail.
	for n, choice := range []*provisionrv1.Choice{offer.Choices[0], offer.Choices[0], offer.Choices[1], offer.Choices[2]} {
		if _, err := p.Launch(t.Context(), launchRequest(n, choice)); err != nil {
			refused++
			if provider.KindOf(err) != provider.NoCapacity {
				t.Error(err)
			}
		}
	}
	if refused != 2 || len(cloud.Instances()) != 2 {
		t.Errorf("%d launches were refused, want 2 refused and 2 launched", refused)
	}
}

// Spot machines launch only at a sufficient price, and are reclaimed after a notice.
func TestSpot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var booted, halted atomic.Int32
		cloud := &sim.Cloud{ReclaimPerHour: 1, Boot: func(ctx context.Context, _ sim.Machine) error {
			booted.Add(1)
			<-ctx.Done()
			halted.Add(1)
			return nil
		}}
		p := cloud.Provider("c")
		choice := &provisionrv1.Choice{Type: "s1.small", Zone: "sim-a", Spot: true, MaxPrice: "0.001"}
		if _, err := p.Launch(t.Context(), launchRequest(0, choice)); provider.KindOf(err) != provider.NoCapacity {
			t.Errorf("a price below the market's: got %v, want NoCapacity", err)
		}
		choice.MaxPrice = "0.024"
		const machines = 10
		for n := range machines {
			if _, err := p.Launch(t.Context(), launchRequest(n, choice)); err != nil {
				t.Fatal(err)
			}
		}
		// Collect notices until all machines are reclaimed.
		noticed := map[string]time.Time{}
		for countListed(t, p) > 0 {
			for i, err := range p.List(t.Context()) {
				if err != nil {
					t.Fatal(err)
				}
				if i.Notice != nil {
					noticed[i.MachineID] = i.Notice.At.AsTime()
				}
			}
			time.Sleep(30 * time.Second)
		}
		synctest.Wait()
		if len(noticed) != machines || booted.Load() != machines || halted.Load() != machines {
			t.Errorf("of %d machines %d had a notice, %d booted, %d halted; want all", machines, len(noticed), booted.Load(), halted.Load())
		}
		if _, err := p.Launch(t.Context(), launchRequest(1, choice)); err == nil {
			t.Error("a machine that was taken back was launched again")
		}
		now := time.Now()
		spot, later := cloud.Price("sim-a", "s1.small", true, now), cloud.Price("sim-a", "s1.small", true, now.Add(time.Hour))
		if demand := cloud.Price("sim-a", "s1.small", false, now); spot <= 0 || spot >= demand/2 || spot == later {
			t.Errorf("prices: spot %f, later %f, on demand %f; want a varying spot price below half of on demand", spot, later, demand)
		}
	})
}

// Three machines boot and then halt: m-000 by crashing, m-001 by termination, and m-002 when the cloud is closed.
func TestMachinesBootAndHalt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		died := errors.New("kernel panic")
		booted := map[string]time.Duration{}
		began := time.Now()
		var mu sync.Mutex
		spec := &provisionrv1.SimProvider{Boot: durationpb.New(5 * time.Second)}
		p := newSim(t, sim.Config{Spec: spec, Boot: func(ctx context.Context, m sim.Machine) error {
			mu.Lock()
			booted[m.Request.GetMachineId()] = time.Since(began).Round(time.Second)
			mu.Unlock()
			if !m.Address.IsValid() || string(m.UserData) != "seed" {
				t.Errorf("a machine got address %s and user-data %q, want a valid address and seed", m.Address, m.UserData)
			}
			if m.Request.GetMachineId() == "m-000" {
				return died
			}
			<-ctx.Done()
			return nil
		}})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := p.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		for n := range 3 {
			request := launchRequest(n, nil)
			request.UserData = []byte("seed")
			if _, err := p.Launch(t.Context(), request); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)
		if err := p.Terminate(t.Context(), "m-001", ""); err != nil {
			t.Fatal(err)
		}
		text, err := p.Console(t.Context(), "m-000", "")
		mu.Lock()
		defer mu.Unlock()
		if err != nil || len(booted) != 3 || booted["m-000"] != 5*time.Second {
			t.Errorf("booted %v, console error %v; want three machines, the first after 5 s", booted, err)
		}
		if want := "booting m-000\nthe machine halted: kernel panic\n"; text != want {
			t.Errorf("console = %q, want %q", text, want)
		}
		wantStates := map[string]provider.State{"m-000": provider.Stopped, "m-002": provider.Running}
		for i, err := range p.List(t.Context()) {
			if err != nil {
				t.Errorf("List: %v", err)
			} else if want, ok := wantStates[i.MachineID]; ok && i.State != want {
				t.Errorf("machine %s is %s, want %s", i.MachineID, i.State, want)
			}
		}
		cancel()
		running.Wait()
		if _, err := p.Launch(t.Context(), launchRequest(9, nil)); err == nil {
			t.Error("a closed cloud launches")
		}
	})
}

// Even if most calls fail, retrying launches each machine exactly once, and retrying terminates them all.
func TestRetriesAreIdempotentUnderFaults(t *testing.T) {
	cloud := &sim.Cloud{Seed: 3, FaultRate: 0.6}
	p := cloud.Provider("c")
	retry := func(f func() error) {
		for f() != nil {
		}
	}
	for n := range 50 {
		retry(func() error {
			_, err := p.Launch(t.Context(), launchRequest(n, nil))
			return err
		})
		if cloud.Launched(launchRequest(n, nil).Request.MachineId) != 1 {
			t.Errorf("machine %d was launched twice", n)
		}
	}
	for n := range 50 {
		retry(func() error { return p.Terminate(t.Context(), launchRequest(n, nil).Request.MachineId, "") })
	}
	if left := cloud.Instances(); len(left) > 0 {
		t.Errorf("%d machines are left, want none", len(left))
	}
}

// launchMinimum is the shortest time in which a bucket lets that many calls through.
func launchMinimum(calls int, b provider.Bucket) time.Duration {
	return time.Duration(float64(max(0, calls-b.Size)) / b.Rate * float64(time.Second))
}
