package bake

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/boot"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// beginNext records a bake for the first image that is missing or old, if the provider has room for it now.
func (t *site) beginNext(ctx context.Context, s *state.Snapshot, needs map[string]*recipe.Need) error {
	for _, key := range slices.Sorted(maps.Keys(needs)) {
		switch need := needs[key]; {
		case need.Recipe == nil, !t.due(recipe.DueAt(s, t.name, key, need.RebakeAfter)):
		case recipe.Obstacle(s, need.Recipe, t.name, time.Now()) != "":
			t.again(poll)
		default:
			latest, _ := s.BakesOf(t.name, key)
			return t.begin(ctx, s, need.Recipe, latest)
		}
	}
	return nil
}

// displaced reports whether a pool's machine has waited so long for its launch that it may need the room of a baking machine.
func (t *site) displaced(s *state.Snapshot) bool {
	m := recipe.Starting(s, t.name, provisionrv1.Phase_PHASE_LAUNCHING, time.Now())
	return m != nil && time.Since(m.GetMetadata().GetCreated().AsTime()) > patience
}

// anyMachine reports whether a machine of the provider that is not gone meets a condition.
func (t *site) anyMachine(s *state.Snapshot, meets func(*provisionrv1.Machine) bool) bool {
	for m := range s.Machines() {
		if m.GetSpec().GetProvider() == t.name && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE && meets(m) {
			return true
		}
	}
	return false
}

// begin commits a bake, whose launch request so far only claims an address.
func (t *site) begin(ctx context.Context, s *state.Snapshot, r *recipe.Recipe, previous *raftlogv1.Bake) (err error) {
	id, network := state.BakePrefix+strings.ToLower(rand.Text()[:16]), s.NetworkOf(r.Pool)
	b := &raftlogv1.Bake{
		Id: id, Provider: t.name, Key: r.Key, Pool: r.Pool.GetMetadata().GetName(), Phase: raftlogv1.Bake_PHASE_INSTALLING,
		Launch: &provisionrv1.LaunchRequest{MachineId: id, Network: network.GetMetadata().GetName()},
	}
	if previous.GetFailed() {
		b.Failures = previous.GetFailures()
	}
	install, settings := proto.CloneOf(r.Install), network.GetSpec()
	install.Machine.HttpProxy, install.Machine.NoProxy, install.Machine.Cidr = settings.GetHttpProxy(), settings.GetNoProxy(), settings.GetCidr()
	if b.Recipe, err = proto.Marshal(install); err != nil {
		return err
	}
	return t.record(ctx, &raftlogv1.RecordBake{Bake: b})
}

// resolve creates the machine's firewall group, which an offer names, and commits the complete launch request.
func (t *site) resolve(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake, r *recipe.Recipe) error {
	p, err := t.provider(ctx)
	if err != nil {
		return err
	}
	// Without the permission to list it, the image could never be deleted.
	if _, err := p.Images(ctx); err != nil {
		return err
	}
	network := s.Network(b.GetLaunch().GetNetwork())
	if groups, ok := p.(provider.FirewallGroups); ok {
		closed := provider.Firewall{
			ClusterID: s.Cluster().GetId(), ClusterName: s.Cluster().GetName(), Pool: b.GetId(), Network: network,
			Labels: s.Provider(t.name).GetSpec().GetTags(),
		}
		if err := groups.EnsureFirewall(ctx, closed); err != nil {
			return err
		}
	}
	m := bakingMachine(b, r.Pool.GetSpec())
	choice, err := choose(ctx, p, wishOf(s, m.GetSpec(), r.Base), b.GetFailures())
	if err != nil {
		return err
	}
	seed, err := t.Seed(s, network)
	if err != nil {
		return err
	}
	request, err := reconcile.BakingRequest(s, m, seed, choice)
	if err != nil {
		return err
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.Launch = request })
}

// bakingMachine describes a machine that has the hardware of a pool, and of its placement only what it needs to reach the servers and
// the archives. Its id stands for pool and slot.
func bakingMachine(b *raftlogv1.Bake, pool *provisionrv1.PoolSpec) *provisionrv1.Machine {
	id, hardware, at := b.GetId(), proto.CloneOf(pool.GetHardware()), pool.GetPlacement()
	if hardware != nil {
		hardware.Disks = nil
	}
	if hardware.GetRootDisk() != nil {
		hardware.RootDisk.Keep = false
	}
	status := &provisionrv1.MachineStatus{Address: b.GetLaunch().GetAddress()}
	return &provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: id}, Status: status, Spec: &provisionrv1.MachineSpec{
		Pool: id, Slot: id, Fqdn: id + ".invalid", Provider: b.GetProvider(), Network: b.GetLaunch().GetNetwork(),
		Os: pool.GetOs(), Hardware: hardware, Image: pool.GetImage(),
		Placement: &provisionrv1.Placement{
			Zones: at.GetZones(), PublicAddress: at.GetPublicAddress() || len(at.GetPublicAddresses()) > 0, Ipv6: at.GetIpv6(),
			PublicNetwork: at.GetPublicNetwork(), FirewallGroups: at.GetFirewallGroups(),
		},
	}}
}

// wishOf returns the requirements of a baking machine. base is the ID of a pinned image, or "".
func wishOf(s *state.Snapshot, m *provisionrv1.MachineSpec, base string) *provisionrv1.Wish {
	wish := &provisionrv1.Wish{
		ClusterId: s.Cluster().GetId(), Pool: m.GetPool(), Os: m.GetOs(), Hardware: m.GetHardware(), Image: m.GetImage(),
		Placement: m.GetPlacement(), Network: s.Network(m.GetNetwork()), Count: 1, Bakes: true,
	}
	if base != "" {
		return provider.WithImage(wish, base)
	}
	return wish
}

// choose returns another choice for each attempt, because the first may be sold out.
func choose(ctx context.Context, p provider.Provider, wish *provisionrv1.Wish, attempt uint32) (*provisionrv1.Choice, error) {
	offer, err := p.Resolve(ctx, wish)
	if err != nil {
		return nil, err
	}
	if len(offer.GetChoices()) == 0 {
		return nil, provider.Errorf(provider.NoCapacity, "the provider offers nothing")
	}
	return offer.GetChoices()[int(attempt)%len(offer.GetChoices())], nil
}

// launch calls the provider with the committed request, and commits its answer.
func (t *site) launch(ctx context.Context, b *raftlogv1.Bake) error {
	p, err := t.provider(ctx)
	if err != nil {
		return err
	}
	request := proto.CloneOf(b.GetLaunch())
	data, err := t.userData(request)
	if err != nil {
		return err
	}
	instance, err := p.Launch(ctx, provider.LaunchRequest{Request: request, UserData: data})
	if err != nil {
		return err
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.ProviderId = cmp.Or(instance.ProviderID, b.GetId()) })
}

func (t *site) userData(request *provisionrv1.LaunchRequest) ([]byte, error) {
	token, err := t.Tokens.MachineToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, err
	}
	beacon, err := t.Tokens.BeaconToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, err
	}
	seed := boot.Seed(request, token, beacon)
	seed.Bake, seed.ProviderKind = true, spec.ProviderKind(t.Store.Read().Provider(t.name))
	return cloudinit.Render(seed)
}
