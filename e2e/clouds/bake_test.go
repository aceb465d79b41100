package clouds

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/memnet"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/plan/providercheck"
	"github.com/provisionr/provisionr/server/pool/bake"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// bakeTokens lets the test server issue machine tokens for the baking loop. Checking tokens is unsupported, because no real machine
// connects.
type bakeTokens struct{ *reconciletest.Server }

func (bakeTokens) CheckMachineToken(string, uint32, string) error { return errors.ErrUnsupported }

// oneProvider returns the same provider for every name.
type oneProvider struct {
	providercheck.Providers
	p provider.Provider
}

func (o oneProvider) Provider(string) (provider.Provider, error) { return o.p, nil }

// auditVerdicts compares the cloud's resources with state s. It returns each resource's classification and pools by its ID, such as
// "expected", "garbage" or "cached web".
func auditVerdicts(ctx context.Context, t *testing.T, checker *providercheck.Checker, w *reconciletest.World, s *state.Snapshot) map[string]string {
	t.Helper()
	audit, err := checker.Audit(ctx, w.Read(), "cloud")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, e := range audit.Against(s) {
		all[e.GetProviderId()] = strings.Join(append([]string{e.GetVerdict()}, e.GetPools()...), " ")
	}
	return all
}

// leadBakes starts a server that runs the control loop and the image-baking loop, and returns a function that kills it.
func leadBakes(ctx context.Context, t *testing.T, w *reconciletest.World) (kill func()) {
	ctx, cancel := context.WithCancel(ctx)
	s, p := w.Start(ctx, nil), oneProvider{p: w.Renew()["cloud"]}
	var running sync.WaitGroup
	running.Go(func() {
		_ = bake.Loop{Config: bake.Config{
			Store: w.Store(), VerifyLeader: s.VerifyLeader, Tokens: bakeTokens{s}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
			Commit:   func(_ context.Context, c *raftlogv1.Command) error { return w.Do(c) },
			Provider: p.Provider,
			Seed: func(*state.Snapshot, *provisionrv1.Network) (*provisionrv1.Seed, error) {
				return reconciletest.Seed(), nil
			},
		}}.Run(ctx)
	})
	return func() {
		cancel()
		running.Wait()
		<-s.Done()
	}
}

// TestBakesOnEC2 tests baking, in which Provisionr installs a pool's packages on a temporary instance and captures it as an image. The
// bake must succeed with only the manual's permissions, although the leader dies during the capture. The pool's second machine must
// boot from the image, and deleting the pool must leave nothing in the cloud.
func TestBakesOnEC2(t *testing.T) {
	ec2Credentials(t)
	var cloud amazon
	var network *memnet.Network
	reconciletest.Run(t, reconciletest.Config{
		Objects:  []*provisionrv1.Object{reconciletest.ProviderObject("cloud"), reconciletest.NetworkObject("cloud", "cloud", "", false)},
		NoAgents: true, Instances: func() []reconciletest.Instance { return toWorldInstances(cloud.instances()) },
		Renew: func() map[string]provider.Provider {
			p, err := cloud.provider(network.Client())
			if err != nil {
				t.Fatal(err)
			}
			return map[string]provider.Provider{"cloud": p}
		},
	}, func(ctx context.Context, w *reconciletest.World) {
		cloud = newAmazon(t, 1).(amazon)
		cloud.Enforce(ec2test.Documented(t, "bake"))
		network = memnet.Serve(cloud)
		defer network.Close()
		go w.RunAgents(ctx)
		kill := leadBakes(ctx, t, w)
		defer func() { kill() }()
		applyPoolOfSize := func(n uint32) {
			w.Apply(&provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{
				Metadata: &provisionrv1.Metadata{Name: pool}, Spec: &provisionrv1.PoolSpec{
					Size: n, Provider: "cloud", Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
					Bake: new(true), Packages: []*provisionrv1.Package{{Name: "nginx"}},
				},
			}}})
		}
		instance := func(machine string) ec2test.Instance {
			for _, i := range cloud.Instances() {
				if i.Tags["provisionr-machine"] == machine {
					return i
				}
			}
			return ec2test.Instance{}
		}

		checker := &providercheck.Checker{Providers: oneProvider{p: w.Renew()["cloud"]}}
		applyPoolOfSize(1)
		before := w.Read()
		var b *raftlogv1.Bake
		w.Until("a machine bakes", func(s *state.Snapshot) bool {
			for b = range s.Bakes() {
				return b.GetProviderId() != "" && instance(b.GetId()).State == "running"
			}
			return false
		})
		if got := auditVerdicts(ctx, t, checker, w, w.Read()); got[b.GetProviderId()] != "expected" {
			t.Errorf("while %s bakes, the audit says %v", b.GetProviderId(), got)
		}
		// Act as the baking machine: report that it is ready to be captured, and power off.
		b = proto.CloneOf(b)
		b.Phase = raftlogv1.Bake_PHASE_CAPTURING
		report := &raftlogv1.Command{Kind: &raftlogv1.Command_RecordBake{RecordBake: &raftlogv1.RecordBake{Bake: b}}}
		if err := errors.Join(w.Do(report), cloud.PowerOff(b.GetProviderId())); err != nil {
			t.Fatal(err)
		}
		w.Until("the capture has begun", func(*state.Snapshot) bool { return len(cloud.Stored()) > 0 })
		kill()
		kill = leadBakes(ctx, t, w)
		w.Until("only the image is left of the bake", func(s *state.Snapshot) bool {
			return s.Bake(b.GetId()).GetImage() != "" && len(cloud.instances()) == 1 && len(cloud.poolsWithFirewall()) == 1
		})

		// The first machine was launched before the image existed, so only the second uses it.
		applyPoolOfSize(2)
		w.Until("the pool has grown", w.Ready(pool, 2))
		image, machines := w.Read().Bake(b.GetId()).GetImage(), w.Machines(pool)
		first, second := instance(machines[0].GetMetadata().GetName()), instance(machines[1].GetMetadata().GetName())
		if first.Image == image || second.Image != image {
			t.Errorf("the machines booted from %s and %s, and %s was baked", first.Image, second.Image, image)
		}
		if stored := cloud.Stored(); len(stored) != 2 {
			t.Errorf("want one image and its snapshot, got %v", stored)
		}
		// The audit recognises the image by its bake record. Against the state from before the bake, the image belongs to nothing.
		if now, unrecorded := auditVerdicts(ctx, t, checker, w, w.Read())[image],
			auditVerdicts(ctx, t, checker, w, before)[image]; now != "cached web" || unrecorded != "garbage" {
			t.Errorf("the audit calls the image %q, and %q without its record; want cached web and garbage", now, unrecorded)
		}
		if remains, err := checker.RemainsAt(ctx, w.Read(), "cloud"); err != nil || !strings.Contains(remains.Describe(nil), "the baked images "+image) {
			t.Errorf("the provider's deletion would find %q: %v", remains.Describe(nil), err)
		}

		w.Remove("pools", pool)
		w.Until("all is gone", func(s *state.Snapshot) bool {
			return w.Empty(pool)(s) && len(s.BakesAt("cloud"))+len(cloud.Stored())+len(cloud.poolsWithFirewall())+len(cloud.unattachedResources()) == 0
		})
	})
}
