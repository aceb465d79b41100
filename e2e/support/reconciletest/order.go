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

// maxYield exceeds the loop's rest between two plans, so that calls overtake plans as well as each other.
const maxYield = 20 * time.Millisecond

// Yield gives its caller an instant of its own, which follows from Config.Order, the present time and the key. Virtual time advances only
// when all goroutines wait, so those that yield with different keys go on one at a time. Without an order it does nothing.
func (w *World) Yield(key ...any) {
	if w.Order == 0 {
		return
	}
	h := fnv.New64a()
	fmt.Fprintln(h, time.Now().UnixNano(), key)
	time.Sleep(1 + time.Duration(rand.NewPCG(w.Order, h.Sum64()).Uint64()%uint64(maxYield)))
}

// yieldFor yields before a command of the loop, with a key that is free of random IDs.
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

// NewID returns an ID for the next command. Like random IDs, these do not sort by age.
func (w *World) NewID(prefix string) string {
	return fmt.Sprintf("%s-%016x", prefix, rand.NewPCG(w.Order, w.Read().Version().GetIndex()).Uint64())
}

// History returns the time, kind and outcome of each command so far, if the world has an order.
func (w *World) History() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.history
}

// ordered is a simulated provider that yields before the loop's calls.
type ordered struct {
	*sim.Provider
	w    *World
	name string
}

func (o ordered) after(key ...any) *sim.Provider {
	o.w.Yield(o.name, key)
	return o.Provider
}

func (o ordered) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return o.after("list").List(ctx)
}

func (o ordered) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	return o.after("launch", r.Request.GetMachineId()).Launch(ctx, r)
}

func (o ordered) Terminate(ctx context.Context, machineID, providerID string) error {
	return o.after("terminate", machineID).Terminate(ctx, machineID, providerID)
}

func (o ordered) Prune(ctx context.Context, machineID, keep string) error {
	return o.after("prune", machineID).Prune(ctx, machineID, keep)
}

func (o ordered) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return o.after("resolve", w.GetPool()).Resolve(ctx, w)
}

func (o ordered) KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error) {
	return o.after("disks", slot).KeptDisks(ctx, slot)
}

func (o ordered) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return o.after("network", n.GetMetadata().GetName()).EnsureNetwork(ctx, n)
}

func (o ordered) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	return o.after("firewall", f.Pool).EnsureFirewall(ctx, f)
}

func (o ordered) Firewalls(ctx context.Context) ([]string, error) {
	return o.after("firewalls").Firewalls(ctx)
}

func (o ordered) DeleteFirewall(ctx context.Context, pool string) error {
	return o.after("delete firewall", pool).DeleteFirewall(ctx, pool)
}

func (o ordered) PlanFirewall(ctx context.Context, f provider.Firewall) (provider.FirewallPlan, error) {
	return o.after("plan firewall", f.Pool).PlanFirewall(ctx, f)
}

func (o ordered) Console(ctx context.Context, machineID, providerID string) (string, error) {
	return o.after("console", machineID).Console(ctx, machineID, providerID)
}
