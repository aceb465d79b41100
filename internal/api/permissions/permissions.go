// Package permissions lists the permissions that each kind of provider needs in its cloud account. `provider policy` prints the tables
// as policies, `provider check` tests whether the account has the permissions, and the fake clouds of the tests enforce them. A test
// verifies that each table matches the API calls in its provider's source code.
//
// The package imports no cloud SDK, so every build of the CLI can include it.
package permissions

import (
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A wish describes the machines that a pool wants from a provider: their hardware, placement and so on.
type wish = *provisionrv1.Wish

// Feature is a capability of Provisionr that requires permissions, such as baking images.
type Feature struct {
	// Name selects the feature on the command line. A feature without a name is included in every policy.
	Name string
	// Use describes the feature in messages, after the words "needed for".
	Use string
	// usedBy implements UsedBy. It is nil if a wish alone does not show whether the feature is needed.
	usedBy func(wish) bool
}

// UsedBy reports whether the machines that w describes are known to need the feature.
func (f *Feature) UsedBy(w *provisionrv1.Wish) bool { return f.usedBy != nil && f.usedBy(w) }

// These features are shared by several providers, or are exported so that a provider can decide itself whether they are needed.
var (
	always            = &Feature{"", "every pool", func(wish) bool { return true }}
	bake              = &Feature{"bake", "baking images", wish.GetBakes}
	reservedAddresses = &Feature{"reserved-addresses", "placement.publicAddresses", hasReservedAddresses}

	Checks         = &Feature{"checks", "what plan and provider check say about routes, quotas and terms", nil}
	DiskKeys       = &Feature{"disk-keys", "a disk's key", anyDiskSets((*provisionrv1.Disk).GetKey)}
	Identity       = &Feature{"identity", "placement.identity", placementSets((*provisionrv1.Placement).GetIdentity)}
	ImageParameter = &Feature{"image-parameter", "image.parameter, or Debian's default image in GovCloud or China", nil}
	LegacyNetwork  = &Feature{"legacy-network", "a legacy network", nil}
	LegacyPublic   = &Feature{"legacy-public-address", "public addresses in a legacy network", nil}
	LoadBalancers  = &Feature{"load-balancers", "loadBalancers", func(w wish) bool { return len(w.GetLoadBalancers()) > 0 }}
	OwnImages      = &Feature{"own-images", "images that are not public", nil}
	PlacementGroup = &Feature{"placement-group", "placement.group", placementSets((*provisionrv1.Placement).GetGroup)}
	PublicAddress  = &Feature{"public-address", "public addresses", placementSets((*provisionrv1.Placement).GetPublicAddress)}
)

func hasReservedAddresses(w wish) bool { return len(w.GetPlacement().GetPublicAddresses()) > 0 }

// placementSets returns a predicate that reports whether the given field of a wish's placement is set.
func placementSets[T comparable](field func(*provisionrv1.Placement) T) func(wish) bool {
	var unset T
	return func(w wish) bool { return field(w.GetPlacement()) != unset }
}

// anyDiskSets returns a predicate that reports whether the given field is set on any disk of a wish.
func anyDiskSets[T comparable](field func(*provisionrv1.Disk) T) func(wish) bool {
	var unset T
	set := func(d *provisionrv1.Disk) bool { return field(d) != unset }
	return func(w wish) bool {
		return set(w.GetHardware().GetRootDisk()) || slices.ContainsFunc(w.GetHardware().GetDisks(), set)
	}
}

// Row lists permissions that one feature needs in one scope.
type Row struct {
	*Feature
	// Scope says where to grant the permissions. Each table documents its scopes.
	Scope string
	// A permission's name is prefix followed by one of the space-separated suffixes.
	prefix, suffixes string
}

// Names returns the row's permissions.
func (r Row) Names() (names []string) {
	for suffix := range strings.FieldsSeq(r.suffixes) {
		names = append(names, r.prefix+suffix)
	}
	return names
}

// Table is a provider's permissions, or some of them.
type Table []Row

func (t Table) where(keep func(Row) bool) Table {
	return slices.DeleteFunc(slices.Clone(t), func(r Row) bool { return !keep(r) })
}

// With returns the rows that every policy includes, and the rows of the named features.
func (t Table) With(features ...string) Table {
	return t.where(func(r Row) bool { return r.Name == "" || slices.Contains(features, r.Name) })
}

// At returns the rows of a scope.
func (t Table) At(scope string) Table { return t.where(func(r Row) bool { return r.Scope == scope }) }

// Checked returns the rows that a permission check for w reports on. It omits baking and load balancers unless w uses them.
func (t Table) Checked(w *provisionrv1.Wish) Table {
	return t.where(func(r Row) bool {
		onlyIfUsed := r.Feature == bake || r.Feature == LoadBalancers
		return r.UsedBy(w) || !onlyIfUsed
	})
}

// Names returns the table's permissions, sorted and without duplicates.
func (t Table) Names() (names []string) {
	for _, r := range t {
		names = append(names, r.Names()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// FeatureOf returns the first feature that needs a permission. A permission that is not in the table is treated as needed by every
// pool.
func (t Table) FeatureOf(name string) *Feature {
	for _, r := range t {
		if slices.Contains(r.Names(), name) {
			return r.Feature
		}
	}
	return always
}

// Features returns the optional features, which a policy includes only on request.
func (t Table) Features() (all []*Feature) {
	for _, r := range t {
		if r.Name != "" && !slices.Contains(all, r.Feature) {
			all = append(all, r.Feature)
		}
	}
	return all
}

func (t Table) scopes() (all []string) {
	for _, r := range t {
		if !slices.Contains(all, r.Scope) {
			all = append(all, r.Scope)
		}
	}
	return all
}
