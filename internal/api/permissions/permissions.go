// Package permissions has what each kind of provider needs of its account. `provider policy` prints the tables, `provider check` asks for
// their rows, and the fakes of the clouds enforce them. A test holds each table equal to the calls in its provider's source.
//
// It imports no SDK, so every build of the command line has it.
package permissions

import (
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type wish = *provisionrv1.Wish

// Feature is a reason for permissions.
type Feature struct {
	// Name asks for it on the command line. A feature without one is in every policy.
	Name string
	// Use completes "needed for".
	Use string
	// usedBy is nil if a wish does not tell.
	usedBy func(wish) bool
}

// UsedBy reports whether a wish shows that its machines cannot do without the feature.
func (f *Feature) UsedBy(w *provisionrv1.Wish) bool { return f.usedBy != nil && f.usedBy(w) }

// The features that several providers have, or that a provider knows more about than a wish tells.
var (
	always   = &Feature{"", "every pool", func(wish) bool { return true }}
	bake     = &Feature{"bake", "baking images", wish.GetBakes}
	reserved = &Feature{"reserved-addresses", "placement.publicAddresses", hasReserved}

	Checks         = &Feature{"checks", "what plan and provider check say about routes, quotas and terms", nil}
	DiskKeys       = &Feature{"disk-keys", "a disk's key", anyDisk((*provisionrv1.Disk).GetKey)}
	Identity       = &Feature{"identity", "placement.identity", placed((*provisionrv1.Placement).GetIdentity)}
	ImageParameter = &Feature{"image-parameter", "image.parameter, or Debian's default image in GovCloud or China", nil}
	LegacyNetwork  = &Feature{"legacy-network", "a legacy network", nil}
	LegacyPublic   = &Feature{"legacy-public-address", "public addresses in a legacy network", nil}
	LoadBalancers  = &Feature{"load-balancers", "loadBalancers", func(w wish) bool { return len(w.GetLoadBalancers()) > 0 }}
	OwnImages      = &Feature{"own-images", "images that are not public", nil}
	PlacementGroup = &Feature{"placement-group", "placement.group", placed((*provisionrv1.Placement).GetGroup)}
	PublicAddress  = &Feature{"public-address", "public addresses", placed((*provisionrv1.Placement).GetPublicAddress)}
)

func hasReserved(w wish) bool { return len(w.GetPlacement().GetPublicAddresses()) > 0 }

// placed tests whether a field of the placement is set.
func placed[T comparable](field func(*provisionrv1.Placement) T) func(wish) bool {
	var unset T
	return func(w wish) bool { return field(w.GetPlacement()) != unset }
}

// anyDisk tests whether a field of any disk is set.
func anyDisk[T comparable](field func(*provisionrv1.Disk) T) func(wish) bool {
	var unset T
	set := func(d *provisionrv1.Disk) bool { return field(d) != unset }
	return func(w wish) bool {
		return set(w.GetHardware().GetRootDisk()) || slices.ContainsFunc(w.GetHardware().GetDisks(), set)
	}
}

// Row is what one feature needs in one place.
type Row struct {
	*Feature
	// Scope is where to grant it, in the terms of its table.
	Scope string
	// prefix goes before each of the words.
	prefix, words string
}

// Names returns the row's permissions.
func (r Row) Names() (names []string) {
	for word := range strings.FieldsSeq(r.words) {
		names = append(names, r.prefix+word)
	}
	return names
}

// Table is a provider's permissions, or some of them.
type Table []Row

func (t Table) where(keep func(Row) bool) Table {
	return slices.DeleteFunc(slices.Clone(t), func(r Row) bool { return !keep(r) })
}

// With returns the rows of every policy, and those of the named features.
func (t Table) With(features ...string) Table {
	return t.where(func(r Row) bool { return r.Name == "" || slices.Contains(features, r.Name) })
}

// At returns the rows of a scope.
func (t Table) At(scope string) Table { return t.where(func(r Row) bool { return r.Scope == scope }) }

// Checked returns the rows that a check mentions. Baking and load balancers concern only a wish that has them.
func (t Table) Checked(w *provisionrv1.Wish) Table {
	return t.where(func(r Row) bool { return r.UsedBy(w) || r.Feature != bake && r.Feature != LoadBalancers })
}

// Names returns the permissions, sorted and each once.
func (t Table) Names() (names []string) {
	for _, r := range t {
		names = append(names, r.Names()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// FeatureOf returns the first feature that needs a permission. One that the table lacks counts as needed by every pool.
func (t Table) FeatureOf(name string) *Feature {
	for _, r := range t {
		if slices.Contains(r.Names(), name) {
			return r.Feature
		}
	}
	return always
}

// Features returns those that a policy has only on request.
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
