package bake

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

const (
	// minPassInterval is the minimum time between two passes over a provider's bakes.
	minPassInterval = time.Second
	// pollInterval is the time until a pending step is checked again.
	pollInterval = 10 * time.Second
	// retryDelay is the pause after an error.
	retryDelay = 30 * time.Second
	// sweepEvery is the time between two lists of a provider's images.
	sweepEvery = 10 * time.Minute
	// stepTimeout bounds the calls of one step. A launch may have to build or fetch the base image.
	stepTimeout = 10 * time.Minute
)

// Tokens derives and verifies the tokens of machines.
type Tokens interface {
	MachineToken(machineID string, attempt uint32) (string, error)
	BeaconToken(machineID string, attempt uint32) (string, error)
	CheckMachineToken(machineID string, attempt uint32, token string) error
}

// Config configures a Loop or a Handler. All fields are required.
type Config struct {
	Store interface {
		Read() *state.Snapshot
		Watch(tables ...state.Table) <-chan struct{}
		RunUnless(ctx context.Context, waits func(*state.Snapshot) bool, loop func(context.Context) error) error
	}
	// Commit commits a command and waits until the local state has it.
	Commit func(context.Context, *raftlogv1.Command) error
	// VerifyLeader confirms with a quorum that this member leads.
	VerifyLeader func(context.Context) error
	// Provider looks up a provider by name.
	Provider func(name string) (provider.Provider, error)
	// Seed returns the settings from which the user-data of a network's machines is rendered.
	Seed   func(*state.Snapshot, *provisionrv1.Network) (*provisionrv1.Seed, error)
	Tokens Tokens
	// OpenFile returns a file of a package lock by its SHA-256.
	OpenFile func(ctx context.Context, sha256 []byte) (*os.File, error)
	Logger   *slog.Logger
}

func (c Config) record(ctx context.Context, r *raftlogv1.RecordBake) error {
	return c.Commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordBake{RecordBake: r}})
}

// update commits a change to a bake, unless the record has changed since it was read.
func (c Config) update(ctx context.Context, b *raftlogv1.Bake, change func(*raftlogv1.Bake)) error {
	b = state.ShallowCopy(b)
	change(b)
	return c.record(ctx, &raftlogv1.RecordBake{Bake: b})
}

// discard abandons a bake. If failed is true, the failure is reported and delays the next attempt.
func (c Config) discard(ctx context.Context, b *raftlogv1.Bake, failed bool, reason string) error {
	return c.update(ctx, b, func(b *raftlogv1.Bake) { b.Phase, b.Failed, b.Reason = raftlogv1.Bake_PHASE_DISCARDED, failed, reason })
}

// Loop bakes the images that pools need, with their packages preinstalled, and deletes obsolete images. It runs one worker per
// provider.
type Loop struct{ Config }

// Run bakes and deletes images until ctx is cancelled. The caller must cancel ctx when this server stops being the Raft leader. Baking
// is suspended while the cluster recovers from the restore of a snapshot.
func (l Loop) Run(ctx context.Context) error {
	return l.Store.RunUnless(ctx, brake.Maintain.Waits, l.run)
}

func (l Loop) run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	stopWorker := map[string]context.CancelFunc{}
	for {
		changed := l.Store.Watch(state.TableProviders)
		s := l.Store.Read()
		for p := range s.Providers() {
			if name := p.GetMetadata().GetName(); stopWorker[name] == nil {
				ctx, stop := context.WithCancel(ctx)
				stopWorker[name] = stop
				workers.Go(func() { (&providerWorker{Config: l.Config, providerName: name}).run(ctx) })
			}
		}
		for name, stop := range stopWorker {
			if s.Provider(name) == nil {
				stop()
				delete(stopWorker, name)
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// providerWorker advances the bakes of one provider. A bake is the stored record of one attempt to build an image. Each iteration of
// the worker's loop, called a pass, takes at most one step of each bake, such as launching its machine or capturing the machine's disk.
type providerWorker struct {
	Config
	providerName string
	// sweepAt is when the provider's images are next listed. It is zero while the provider has no bakes, because its credentials may
	// not allow listing images.
	sweepAt time.Time
	// captureAt is when the provider may be asked again for an unfinished image.
	captureAt time.Time
	// wakeAt is when the next pass is due, even if nothing changes.
	wakeAt time.Time
}

func (t *providerWorker) run(ctx context.Context) {
	for {
		changed := t.Store.Watch(state.TablePools, state.TableRevisions, state.TableProviders, state.TableNetworks, state.TableBakes)
		began, s := time.Now(), t.Store.Read()
		if brake.Maintain.Waits(s) {
			return // The context is about to end.
		}
		needs := recipe.Needs(s, t.providerName)
		pause := max(minPassInterval, 20*time.Since(began)) // Limits the CPU usage when there are many pools.
		t.wakeAt = began.Add(sweepEvery)
		if !t.pass(ctx, s, needs) {
			pause = retryDelay
			t.wakeAt = began
		}
		if !times.Sleep(ctx, pause) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(time.Until(t.wakeAt)):
		}
	}
}

// pass takes the next step of each bake, and reports whether all succeeded.
func (t *providerWorker) pass(ctx context.Context, s *state.Snapshot, needs map[string]*recipe.Need) (ok bool) {
	ok = true
	step := func(do func(context.Context) error) {
		call, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		if err := do(call); err != nil && ctx.Err() == nil {
			t.Logger.Warn("cannot advance the baking of images", "provider", t.providerName, "error", err)
			ok = false
		}
	}
	bakes := s.BakesAt(t.providerName)
	for _, b := range bakes {
		step(func(ctx context.Context) error { return t.advance(ctx, s, b, needs[b.GetKey()]) })
	}
	step(func(ctx context.Context) error { return t.beginNext(ctx, s, needs) })
	if t.sweepAt.IsZero() && len(bakes) > 0 {
		t.sweepAt = time.Now()
	}
	if !t.sweepAt.IsZero() && t.dueOrSchedule(t.sweepAt) {
		// After the last record is deleted, sweep once more, in case a delayed call has leaked an image.
		if t.sweepAt = time.Now().Add(sweepEvery); len(bakes) == 0 {
			t.sweepAt = time.Time{}
		}
		step(t.sweep)
	}
	return ok
}

// dueOrSchedule reports whether the given time has come. If it has not, it schedules a pass for that time at the latest.
func (t *providerWorker) dueOrSchedule(at time.Time) bool {
	if !at.After(time.Now()) {
		return true
	}
	t.wakeAt = times.Earliest(t.wakeAt, at)
	return false
}

// schedulePass makes the next pass start after the given delay at the latest.
func (t *providerWorker) schedulePass(after time.Duration) { t.dueOrSchedule(time.Now().Add(after)) }

// imager is a provider that can make images.
type imager interface {
	provider.Provider
	provider.Imager
}

// provider returns the worker's provider, after verifying that its credentials are for the expected account and that this server is
// still the leader.
func (t *providerWorker) provider(ctx context.Context) (imager, error) {
	p, err := t.Provider(t.providerName)
	if err != nil {
		return nil, err
	}
	account, err := provider.AccountOf(ctx, p)
	if err != nil {
		return nil, err
	}
	if err := state.WrongAccount(t.Store.Read().Provider(t.providerName), account); err != nil {
		return nil, err
	}
	imageProvider, ok := p.(imager)
	if !ok {
		return nil, provider.Errorf(provider.Invalid, "provider %s cannot make images", t.providerName)
	}
	return imageProvider, t.VerifyLeader(ctx)
}
