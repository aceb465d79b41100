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

// beginNext starts a bake (the building of an image on a temporary machine) for the first needed image that is missing or too old. If
// the provider has no capacity for that machine yet, beginNext schedules another pass of the worker's loop.
//
// Starting a bake takes three steps. Each commits its result, so that a new leader can continue: begin stores the Bake record,
// completeLaunchRequest chooses what to launch, and launch creates the instance. [providerWorker.build] calls the last two in later
// passes.
func (t *providerWorker) beginNext(ctx context.Context, s *state.Snapshot, needs map[string]*recipe.Need) error {
	for _, key := range slices.Sorted(maps.Keys(needs)) {
		switch need := needs[key]; {
		case need.Recipe == nil, !t.dueOrSchedule(recipe.DueAt(s, t.providerName, key, need.RebakeAfter)): // No bake is due.
		case recipe.Obstacle(s, need.Recipe, t.providerName, time.Now()) != "":
			t.schedulePass(pollInterval)
		default:
			latest, _ := s.BakesOf(t.providerName, key)
			return t.begin(ctx, s, need.Recipe, latest)
		}
	}
	return nil
}

// poolMachineNeedsCapacity reports whether a pool's machine has waited so long for its launch that it may need the capacity that the
// baking machine uses.
func (t *providerWorker) poolMachineNeedsCapacity(s *state.Snapshot) bool {
	m := recipe.Starting(s, t.providerName, provisionrv1.Phase_PHASE_LAUNCHING, time.Now())
	return m != nil && time.Since(m.GetMetadata().GetCreated().AsTime()) > maxLaunchWait
}

// anyMachine reports whether any machine at this provider matches. Machines in phase GONE are ignored.
func (t *providerWorker) anyMachine(s *state.Snapshot, matches func(*provisionrv1.Machine) bool) bool {
	for m := range s.Machines() {
		if m.GetSpec().GetProvider() == t.providerName && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE && matches(m) {
			return true
		}
	}
	return false
}

// begin commits a new bake. Its launch request only reserves an address; completeLaunchRequest fills in the rest. previous is the last
// bake of the same image, or nil.
func (t *providerWorker) begin(ctx context.Context, s *state.Snapshot, r *recipe.Recipe, previous *raftlogv1.Bake) (err error) {
	id := state.BakePrefix + strings.ToLower(rand.Text()[:16])
	network := s.NetworkOf(r.Pool)
	b := &raftlogv1.Bake{
		Id: id, Provider: t.providerName, Key: r.Key, Pool: r.Pool.GetMetadata().GetName(), Phase: raftlogv1.Bake_PHASE_INSTALLING,
		Launch: &provisionrv1.LaunchRequest{MachineId: id, Network: network.GetMetadata().GetName()},
	}
	if previous.GetFailed() {
		b.Failures = previous.GetFailures()
	}
	install, settings := proto.CloneOf(r.Install), network.GetSpec()
	install.Machine.HttpProxy = settings.GetHttpProxy()
	install.Machine.NoProxy = settings.GetNoProxy()
	install.Machine.Cidr = settings.GetCidr()
	if b.Recipe, err = proto.Marshal(install); err != nil {
		return err
	}
	return t.record(ctx, &raftlogv1.RecordBake{Bake: b})
}

// completeLaunchRequest gets an offer for the baking machine from the provider, and commits the complete launch request. It first
// creates the machine's firewall group, because the offer refers to that group.
func (t *providerWorker) completeLaunchRequest(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake, r *recipe.Recipe) error {
	p, err := t.provider(ctx)
	if err != nil {
		return err
	}
	// Fail early if the credentials cannot list images, because the new image could then never be deleted.
	if _, err := p.Images(ctx); err != nil {
		return err
	}
	network := s.Network(b.GetLaunch().GetNetwork())
	if groups, ok := p.(provider.FirewallGroups); ok {
		denyAll := provider.Firewall{
			ClusterID: s.Cluster().GetId(), ClusterName: s.Cluster().GetName(), Pool: b.GetId(), Network: network,
			Labels: s.Provider(t.providerName).GetSpec().GetTags(),
		}
		if err := groups.EnsureFirewall(ctx, denyAll); err != nil {
			return err
		}
	}
	m := bakingMachine(b, r.Pool.GetSpec())
	choice, err := chooseOffer(ctx, p, launchRequirements(s, m.GetSpec(), r.Base), b.GetFailures())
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

// bakingMachine returns a description of the temporary machine of a bake. The machine has the pool's hardware, and only the placement
// settings that it needs to reach the servers and the package archives. The bake's ID serves as its pool name and slot name.
func bakingMachine(b *raftlogv1.Bake, pool *provisionrv1.PoolSpec) *provisionrv1.Machine {
	id, hardware, placement := b.GetId(), proto.CloneOf(pool.GetHardware()), pool.GetPlacement()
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
			Zones: placement.GetZones(), PublicAddress: placement.GetPublicAddress() || len(placement.GetPublicAddresses()) > 0, Ipv6: placement.GetIpv6(),
			PublicNetwork: placement.GetPublicNetwork(), FirewallGroups: placement.GetFirewallGroups(),
		},
	}}
}

// launchRequirements returns the requirements of a baking machine. base is the ID of a pinned image, or "".
func launchRequirements(s *state.Snapshot, m *provisionrv1.MachineSpec, base string) *provisionrv1.Wish {
	wish := &provisionrv1.Wish{
		ClusterId: s.Cluster().GetId(), Pool: m.GetPool(), Os: m.GetOs(), Hardware: m.GetHardware(), Image: m.GetImage(),
		Placement: m.GetPlacement(), Network: s.Network(m.GetNetwork()), Count: 1, Bakes: true,
	}
	if base != "" {
		return provider.WithImage(wish, base)
	}
	return wish
}

// chooseOffer returns one of the launch options that the provider offers for the requirements in wish. Successive attempts cycle
// through the options, because the first may be sold out.
func chooseOffer(ctx context.Context, p provider.Provider, wish *provisionrv1.Wish, attempt uint32) (*provisionrv1.Choice, error) {
	offer, err := p.Resolve(ctx, wish)
	if err != nil {
		return nil, err
	}
	if len(offer.GetChoices()) == 0 {
		return nil, provider.Errorf(provider.NoCapacity, "the provider offers nothing")
	}
	return offer.GetChoices()[int(attempt)%len(offer.GetChoices())], nil
}

// launch sends the committed launch request to the provider, and commits the ID of the new instance.
func (t *providerWorker) launch(ctx context.Context, b *raftlogv1.Bake) error {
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

func (t *providerWorker) userData(request *provisionrv1.LaunchRequest) ([]byte, error) {
	token, err := t.Tokens.MachineToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, err
	}
	beacon, err := t.Tokens.BeaconToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, err
	}
	seed := boot.Seed(request, token, beacon)
	seed.Bake, seed.ProviderKind = true, spec.ProviderKind(t.Store.Read().Provider(t.providerName))
	return cloudinit.Render(seed)
}
