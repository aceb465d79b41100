package bake_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/bake"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
)

// bakery is the fixture for tests of baking, in which a temporary machine installs a pool's packages and its disk is captured as an
// image. It runs a cluster on a simulated cloud, in virtual time. The temporary machines run no software, so the tests post their
// results for them (see finish).
type bakery struct {
	*reconciletest.World
	t      *testing.T
	cloud  *sim.Cloud
	config bake.Config
	// leaderDies, if set, is called before each commit. If it returns true, the leader dies without committing.
	leaderDies func() bool
}

type tokens struct{ *reconciletest.Server }

func (k tokens) CheckMachineToken(id string, attempt uint32, token string) error {
	if want, _ := k.MachineToken(id, attempt); token != want {
		return errs.New(errs.Unauthenticated, "wrong token")
	}
	return nil
}

func withBakery(t *testing.T, test func(*bakery)) {
	providers := map[string]provider.Provider{}
	objects := []*provisionrv1.Object{reconciletest.ProviderObject("sim"), reconciletest.NetworkObject("sim", "sim", "10.88.0.0/16", true)}
	config := reconciletest.Config{Providers: providers, Objects: objects, Tick: 5 * time.Second, Patience: 3 * time.Hour}
	reconciletest.Run(t, config, func(ctx context.Context, w *reconciletest.World) {
		p, err := sim.New(sim.Config{ClusterID: reconciletest.ClusterID})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Cloud().Close()
		providers["sim"] = p
		b := &bakery{World: w, t: t, cloud: p.Cloud()}
		b.config = bake.Config{
			Store: w.Store(), Tokens: tokens{w.Start(ctx, nil)}, Logger: slog.New(slog.DiscardHandler),
			Commit:       func(_ context.Context, c *raftlogv1.Command) error { return w.Do(c) },
			VerifyLeader: func(ctx context.Context) error { return ctx.Err() },
			Provider:     func(string) (provider.Provider, error) { return p, nil },
			Seed: func(*state.Snapshot, *provisionrv1.Network) (*provisionrv1.Seed, error) {
				return reconciletest.Seed(), nil
			},
		}
		go b.lead(ctx)
		test(b)
	})
}

// lead runs the bake loop, and restarts it as a new leader whenever the leader dies.
func (b *bakery) lead(ctx context.Context) {
	for ctx.Err() == nil {
		term, end := context.WithCancel(ctx)
		loop := bake.Loop{Config: b.config}
		loop.Commit = func(ctx context.Context, c *raftlogv1.Command) error {
			// The leader never dies at DeleteInstance. That command changes no record and is repeated before each attempt to delete
			// the baking machine, so a leader that committed nothing else would make no progress.
			mayDie := b.leaderDies != nil && c.GetDeleteInstance() == nil
			if ctx.Err() != nil || (mayDie && b.leaderDies()) {
				end()
				return context.Canceled
			}
			return b.Do(c)
		}
		_ = loop.Run(term)
		end()
	}
}

func withBaking(s *provisionrv1.PoolSpec) {
	s.Bake = new(true)
	s.RebakeAfter = durationpb.New(time.Hour)
	s.Packages = []*provisionrv1.Package{{Name: "nginx"}}
}

// await returns the latest bake once it meets a condition.
func (b *bakery) await(what string, meets func(*raftlogv1.Bake) bool) (latest *raftlogv1.Bake) {
	b.t.Helper()
	b.Until(what, func(s *state.Snapshot) bool {
		all := s.BakesAt("sim")
		if len(all) > 0 {
			latest = all[len(all)-1]
		}
		return len(all) > 0 && meets(latest)
	})
	return latest
}

func (b *bakery) awaitInstalling() *raftlogv1.Bake {
	b.t.Helper()
	return b.await("a machine bakes", func(r *raftlogv1.Bake) bool {
		return r.GetPhase() == raftlogv1.Bake_PHASE_INSTALLING && r.GetProviderId() != ""
	})
}

func (b *bakery) postResult(id, token, failure string) int {
	body, _ := proto.Marshal(&agentv1.BakeResult{Error: failure})
	request, response := httptest.NewRequest(http.MethodPost, cloudinit.BakePath+id, bytes.NewReader(body)), httptest.NewRecorder()
	request.Header.Set(cloudinit.TokenHeader, token)
	bake.Handler{Config: b.config}.ServeHTTP(response, request)
	return response.Code
}

// finish waits for the next baking machine and reports its result, which is success if failure is "". It returns the bake once the
// machine is deleted.
func (b *bakery) finish(failure string) *raftlogv1.Bake {
	b.t.Helper()
	id := b.awaitInstalling().GetId()
	token, _ := b.config.Tokens.MachineToken(id, 1)
	if code := b.postResult(id, token, failure); code != http.StatusOK {
		b.t.Fatalf("the report got status %d, want 200", code)
	}
	b.cloud.PowerOff(id)
	return b.await("the baking machine is gone", func(r *raftlogv1.Bake) bool { return r.GetLaunch() == nil })
}

// imageOfNext grows a pool to a size, and returns the image of its last machine.
func (b *bakery) imageOfNext(pool string, size uint32) string {
	b.t.Helper()
	b.Pool(pool, size, withBaking)
	b.Until("the pool is ready", b.PoolReady(pool, int(size)))
	return b.Machines(pool)[size-1].GetStatus().GetLaunch().GetChoice().GetImage()
}

func (b *bakery) awaitAllDeleted() {
	b.t.Helper()
	b.Until("nothing is left", func(s *state.Snapshot) bool {
		live := slices.ContainsFunc(b.cloud.Instances(), func(i sim.Instance) bool { return i.State != provider.Gone })
		return len(s.BakesAt("sim"))+len(b.cloud.Images()) == 0 && !live
	})
}

// Safeguard: A baked image stays while a pool uses it.
func TestPoolsShareAnImageUntilTheLastIsDeleted(t *testing.T) {
	withBakery(t, func(b *bakery) {
		b.Pool("web", 1, withBaking)
		b.awaitInstalling()
		if !b.Ready("web", 1)(b.Read()) {
			t.Error("the bake began before the pool was ready")
		}
		made := b.finish("")
		if got := b.imageOfNext("api", 1); got == "" || got != made.GetImage() {
			t.Errorf("api-1 has image %q, want %q", got, made.GetImage())
		}
		b.Remove("pools", "web")
		b.Until("web is gone", func(s *state.Snapshot) bool { return s.Pool("web") == nil })
		if got := b.imageOfNext("api", 2); got != made.GetImage() {
			t.Errorf("api-2 has image %q, want %q", got, made.GetImage())
		}
		b.Remove("pools", "api")
		b.awaitAllDeleted()
	})
}

// A baking machine has no Machine record, but must not be treated as an orphaned instance, even if it never reports.
func TestBakingMachineIsNoMemberAndNoOrphan(t *testing.T) {
	withBakery(t, func(b *bakery) {
		b.Pool("web", 1, withBaking)
		id := b.awaitInstalling().GetId()
		if code := b.postResult(id, "another-machine's-token", ""); code != http.StatusForbidden {
			t.Errorf("a wrong token got status %d, want 403", code)
		}
		failed := b.await("the deadline passes", (*raftlogv1.Bake).GetFailed)
		if !strings.Contains(failed.GetReason(), "did not report within an hour") {
			t.Errorf("reason = %q, want a timeout of the report", failed.GetReason())
		}
		for e := range b.Read().Events(0) {
			if strings.HasPrefix(e.GetReason(), "Orphan") {
				t.Errorf("got event %v, want no event about orphans", e)
			}
		}
		b.Remove("pools", "web")
		b.awaitAllDeleted()
	})
}

func TestFailedBakesBackOff(t *testing.T) {
	withBakery(t, func(b *bakery) {
		b.Pool("web", 1, withBaking)
		for _, want := range []time.Duration{10 * time.Minute, 20 * time.Minute} {
			failed := b.finish("no such package")
			if got := b.awaitInstalling().GetCreated().AsTime().Sub(failed.GetSince().AsTime()); got < want || got > want+time.Minute {
				t.Errorf("the next bake began after %s, want %s", got, want)
			}
		}
	})
}

func TestImageIsDiscardedWhenAMachineFailsOnIt(t *testing.T) {
	withBakery(t, func(b *bakery) {
		base := b.imageOfNext("web", 1)
		b.finish("")
		b.Break(func(slot string) bool { return slot == "web-2" })
		b.Pool("web", 2, withBaking)
		b.await("the image is discarded", (*raftlogv1.Bake).GetFailed)
		b.Break(func(string) bool { return false })
		if got := b.imageOfNext("web", 2); got != base {
			t.Errorf("web-2 has image %q, want %q", got, base)
		}
	})
}

// Safeguard: A baked image stays until its successor is ready.
func TestOldImageServesUntilItsSuccessorIsReady(t *testing.T) {
	withBakery(t, func(b *bakery) {
		b.Pool("web", 1, withBaking)
		old := b.finish("")
		if age := b.awaitInstalling().GetCreated().AsTime().Sub(old.GetCreated().AsTime()); age < time.Hour {
			t.Errorf("the image was baked again after %s, want at least an hour", age)
		}
		if got := b.imageOfNext("web", 2); got != old.GetImage() {
			t.Errorf("web-2 has image %q, want %q", got, old.GetImage())
		}
		fresh := b.finish("")
		b.Until("only the new image is left", func(*state.Snapshot) bool {
			images := b.cloud.Images()
			return len(images) == 1 && images[0].GetId() == fresh.GetImage()
		})
	})
}

func TestLeaderDiesBeforeEachCommit(t *testing.T) {
	withBakery(t, func(b *bakery) {
		commits := 0
		b.leaderDies = func() bool {
			commits++
			return commits%2 == 1
		}
		b.Pool("web", 1, withBaking)
		made := b.finish("")
		if launched, images := b.cloud.Launched(made.GetId()), b.cloud.Images(); launched != 1 || len(images) != 1 {
			t.Errorf("there were %d machines and the images %v, want one of each", launched, images)
		}
		b.Remove("pools", "web")
		b.awaitAllDeleted()
	})
}

func TestStuckMachineDelaysABakeOnlyForAWhile(t *testing.T) {
	withBakery(t, func(b *bakery) {
		wantWaitReason := func(pool, want string) {
			t.Helper()
			b.Until("the pool is ready", b.PoolReady(pool, 1))
			time.Sleep(2 * time.Minute)
			if got := recipe.Describe(b.Read(), b.Read().Pool(pool), time.Now()); !strings.Contains(got[0], want) {
				t.Errorf("got %q, want it to contain %q", got, want)
			}
		}
		b.cloud.SetFault(func(_, id string) error {
			if b.Read().Machine(id).GetSpec().GetPool() == "db" {
				return provider.Errorf(provider.Held, "its disk is in use")
			}
			return nil
		})
		b.Pool("db", 1, func(s *provisionrv1.PoolSpec) { s.Safety.BootDeadline = durationpb.New(time.Hour) })
		b.Pool("web", 1, withBaking)
		wantWaitReason("web", "the bake waits, because db-1 is")
		id := b.awaitInstalling().GetId()
		b.Pool("api", 1, withBaking, func(s *provisionrv1.PoolSpec) { s.Packages[0].Name = "curl" })
		wantWaitReason("api", id+" of pool web still exists")
		if phase := b.Machines("db")[0].GetStatus().GetPhase(); phase > provisionrv1.Phase_PHASE_LAUNCHING {
			t.Errorf("db-1 is %v, want it still to wait for its launch", phase)
		}
	})
}
