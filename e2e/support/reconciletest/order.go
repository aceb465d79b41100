package reconciletest

import (
	"context"
	"fmt"
	"hash/fnv"
	"iter"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

// maxYield is the longest sleep of Yield. It exceeds the control loop's pause between two planning rounds, so that calls are reordered
// relative to those rounds as well as to each other.
const maxYield = 20 * time.Millisecond

// Yield makes the order of concurrent events reproducible. It sleeps for a pseudo-random time, derived from the seed Config.Order, the
// current time and the key. Virtual time advances only when all goroutines are blocked, so goroutines that yield with different keys
// resume one at a time. If Config.Order is 0, Yield does nothing.
func (w *World) Yield(key ...any) {
	if w.Order == 0 {
		return
	}
	h := fnv.New64a()
	fmt.Fprintln(h, time.Now().UnixNano(), key)
	time.Sleep(1 + time.Duration(rand.NewPCG(w.Order, h.Sum64()).Uint64()%uint64(maxYield)))
}

// yieldFor yields before the control loop commits a command. To stay reproducible, it keeps random IDs out of the key, and replaces the
// random ID of a new machine.
func (w *World) yieldFor(c *raftlogv1.Command) {
	if w.Order == 0 {
		return
	}
	switch create, apply := c.GetCreateMachine(), c.GetApplyObjects(); {
	case create != nil:
		w.Yield(create.Pool, create.Index)
		create.Id = w.NewID("m")
	case c.GetAutoscale() != nil:
		w.Yield("scale", c.GetAutoscale().GetPool())
	case apply != nil:
		o := apply.Objects[0]
		w.Yield(o.GetPool().GetMetadata().GetName(), o.GetNetwork().GetMetadata().GetName())
	default:
		key, _ := proto.MarshalOptions{Deterministic: true}.Marshal(c) // The commit reports an error.
		w.Yield(string(key))
	}
}

// NewID returns a reproducible ID for use in the next command. Like random IDs, these do not sort by age.
func (w *World) NewID(prefix string) string {
	return fmt.Sprintf("%s-%016x", prefix, rand.NewPCG(w.Order, w.Read().Version().GetIndex()).Uint64())
}

// History returns the time, kind and outcome of each command so far, if Config.Order is set.
func (w *World) History() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.history
}

// yieldingProvider is a simulated provider that calls Yield before the control loop's calls.
type yieldingProvider struct {
	*sim.Provider
	w    *World
	name string
}

func (o yieldingProvider) afterYield(key ...any) *sim.Provider {
	o.w.Yield(o.name, key)
	return o.Provider
}

func (o yieldingProvider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return o.afterYield("list").List(ctx)
}

func (o yieldingProvider) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	return o.afterYield("launch", r.Request.GetMachineId()).Launch(ctx, r)
}

func (o yieldingProvider) Terminate(ctx context.Context, machineID, providerID string) error {
	return o.afterYield("terminate", machineID).Terminate(ctx, machineID, providerID)
}

func (o yieldingProvider) Prune(ctx context.Context, machineID, keep string) error {
	return o.afterYield("prune", machineID).Prune(ctx, machineID, keep)
}

func (o yieldingProvider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return o.afterYield("resolve", w.GetPool()).Resolve(ctx, w)
}

func (o yieldingProvider) KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error) {
	return o.afterYield("disks", slot).KeptDisks(ctx, slot)
}

func (o yieldingProvider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return o.afterYield("network", n.GetMetadata().GetName()).EnsureNetwork(ctx, n)
}

func (o yieldingProvider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	return o.afterYield("firewall", f.Pool).EnsureFirewall(ctx, f)
}

func (o yieldingProvider) Firewalls(ctx context.Context) ([]string, error) {
	return o.afterYield("firewalls").Firewalls(ctx)
}

func (o yieldingProvider) DeleteFirewall(ctx context.Context, pool string) error {
	return o.afterYield("delete firewall", pool).DeleteFirewall(ctx, pool)
}

func (o yieldingProvider) PlanFirewall(ctx context.Context, f provider.Firewall) (provider.FirewallPlan, error) {
	return o.afterYield("plan firewall", f.Pool).PlanFirewall(ctx, f)
}

func (o yieldingProvider) Console(ctx context.Context, machineID, providerID string) (string, error) {
	return o.afterYield("console", machineID).Console(ctx, machineID, providerID)
}
