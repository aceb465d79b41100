package aws

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// extraRootGiB is the key in Choice.extra of the root disk's size: the image's is not known at launch any more.
const extraRootGiB = "root-gib"

// Resolve implements provider.Provider. EC2's API does not report the vCPU quota, so only Check and a launch detect that it is exceeded.
func (p *Provider) Resolve(ctx context.Context, wish *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	if err := api.checkRegion(ctx); err != nil {
		return nil, err
	}
	hardware, placement := wish.GetHardware(), wish.GetPlacement()
	goarch := provider.Architecture(hardware)
	if err := checkDisks(hardware); err != nil {
		return nil, err
	}
	img, err := api.findImage(ctx, wish.GetOs(), wish.GetImage(), goarch)
	if err != nil {
		return nil, provider.InvalidIfMissing(err)
	}
	root := max(hardware.GetDiskGib(), hardware.GetRootDisk().GetSizeGib(), img.rootGiB)
	if !api.foreign { // foreign servers have different volume limits
		if err := checkVolumes(hardware, root); err != nil {
			return nil, err
		}
	}
	if err := api.checkAddresses(ctx, placement.GetPublicAddresses()); err != nil {
		return nil, err
	}
	unchecked, err := api.checkNames(ctx, placement)
	if err != nil {
		return nil, err
	}
	machineTypes, err := api.findTypes(ctx, wish)
	if err != nil {
		return nil, err
	}
	network, err := api.routedNetwork(ctx, wish.GetNetwork())
	if err != nil {
		return nil, err
	}
	places, err := network.places(placement)
	if err != nil {
		return nil, err
	}
	warnings := routeWarnings(places, wish)
	if free := freeAddresses(places); free < int(wish.GetCount()) {
		warnings = append(warnings, fmt.Sprintf("the subnets have %d free addresses, the pool has up to %d machines", free, wish.GetCount()))
	}
	offered, err := api.offerings(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := api.groupsOf(ctx, network.id, wish.GetPool())
	if err != nil {
		return nil, err
	}
	base := &provisionrv1.Choice{Image: img.id, ImageName: img.name, RootDevice: img.rootDevice, Network: network.id}
	further, err := api.extraGroups(ctx, network.id, placement.GetFirewallGroups())
	if err != nil {
		return nil, err
	}
	if base.Groups = append(groups, further...); len(base.Groups) > groupsLimit {
		warnings = append(warnings, fmt.Sprintf("machines are in %d security groups, more than the %d allowed unless the account's quota is raised", len(base.Groups), groupsLimit))
	}
	if root > 0 {
		base.Extra = map[string]string{extraRootGiB: strconv.FormatUint(uint64(root), 10)}
	}
	for i, t := range machineTypes {
		for _, at := range places {
			if len(offered) == 0 || offered[at.zone][t.Name] {
				machineTypes[i].Places = append(machineTypes[i].Places, driver.Place{Zone: at.zone, Subnet: at.id})
			}
		}
	}
	choices := driver.Shorten(driver.Choices(wish, machineTypes, base))
	if len(choices) == 0 {
		return nil, offeredNowhere(machineTypes, places, offered)
	}
	offer := &provisionrv1.Offer{Choices: choices, Warnings: append(warnings, unchecked...)}
	if len(hardware.GetTypes()) == 0 {
		offer.Notes = []string{"type " + machineTypes[0].Name +
			": probably the cheapest that fits, judged by size, since hardware.types is empty (EC2 lists no prices)"}
	}
	if !api.foreign && !network.named && places[0].exit == exitUnknown {
		offer.Notes = append(offer.Notes, unreadRoutes)
	}
	return offer, nil
}

// offeredNowhere returns the error for types that none of the zones offers.
func offeredNowhere(all []driver.Type, places []subnet, offered map[string]map[string]bool) error {
	var names, zones, has []string
	for _, t := range all {
		names = append(names, t.Name)
		for zone, offers := range offered {
			if offers[t.Name] && !slices.Contains(has, zone) {
				has = append(has, zone)
			}
		}
	}
	for _, at := range places {
		if !slices.Contains(zones, at.zone) {
			zones = append(zones, at.zone)
		}
	}
	slices.Sort(has)
	return provider.Errorf(provider.Invalid, "none of %s is offered as wanted in %s; zones that have one: %s",
		strings.Join(names, ", "), strings.Join(zones, ", "), cmp.Or(strings.Join(has, ", "), "none"))
}

// places returns the subnets that the placement allows, in order of preference.
func (n network) places(placement *provisionrv1.Placement) ([]subnet, error) {
	var known []string
	subnets := n.subnetsFor(placement)
	for _, s := range subnets {
		known = append(known, s.zone)
	}
	wanted, err := driver.Zones(placement.GetZones(), slices.Compact(known))
	if err != nil {
		return nil, provider.Errorf(provider.Invalid, "network %s has no subnet to use in one of placement.zones: %w", n.id, err)
	}
	var places []subnet
	for _, zone := range wanted {
		for _, s := range subnets {
			listed := slices.ContainsFunc(places, func(other subnet) bool { return other.id == s.id })
			if s.zone == zone && !listed && (s.ipv6 || !placement.GetIpv6()) {
				places = append(places, s)
			}
		}
	}
	if len(places) == 0 {
		return nil, provider.Errorf(provider.Invalid, "no subnet of network %s in %s has an ipv6 range", n.id, strings.Join(wanted, ", "))
	}
	return places, nil
}

// checkNames checks that the placement's key pair and placement group exist. A failed lookup is only a warning.
func (p *connected) checkNames(ctx context.Context, placement *provisionrv1.Placement) (warnings []string, err error) {
	for _, c := range []struct {
		what, name string
		check      func(context.Context, *provisionrv1.Placement) error
	}{
		{"key pair", placement.GetKeyPair(), p.checkKeyPair},
		{"placement group", placement.GetGroup(), p.checkPlacementGroup},
	} {
		if c.name == "" {
			continue
		}
		key := fmt.Sprintf("%s %s %t", c.what, c.name, placement.GetSpread())
		switch _, err := provider.Cached(ctx, &p.cache, key, imageTTL, func() (bool, error) { return true, c.check(ctx, placement) }); {
		case err == nil:
		case provider.KindOf(err) == provider.Invalid, ctx.Err() != nil:
			return nil, err
		default:
			warnings = append(warnings, fmt.Sprintf("it is not known whether there is a %s %s: %s", c.what, c.name, err))
		}
	}
	return warnings, nil
}

func (p *connected) checkKeyPair(ctx context.Context, placement *provisionrv1.Placement) error {
	out, err := p.ec2.DescribeKeyPairs(ctx, &ec2.DescribeKeyPairsInput{})
	if p.unimplemented(ctx, err, "key pairs are not checked") {
		return nil
	}
	if err != nil {
		return p.classify(ctx, "list key pairs", err)
	}
	var known []string
	for _, k := range out.KeyPairs {
		known = append(known, awssdk.ToString(k.KeyName))
	}
	if name := placement.GetKeyPair(); !slices.Contains(known, name) {
		return unknownName("key pair", name, known)
	}
	return nil
}

func (p *connected) checkPlacementGroup(ctx context.Context, placement *provisionrv1.Placement) error {
	out, err := p.ec2.DescribePlacementGroups(ctx, &ec2.DescribePlacementGroupsInput{})
	if p.unimplemented(ctx, err, "placement groups are not checked") {
		return nil
	}
	if err != nil {
		return p.classify(ctx, "list placement groups", err)
	}
	var known []string
	for _, g := range out.PlacementGroups {
		// "Placement strategies", EC2 User Guide.
		spansZones := g.Strategy == types.PlacementStrategySpread || g.Strategy == types.PlacementStrategyPartition
		switch name := awssdk.ToString(g.GroupName); {
		case g.State != types.PlacementGroupStateAvailable:
		case name != placement.GetGroup():
			known = append(known, name)
		case placement.GetSpread() && !spansZones:
			return provider.Errorf(provider.Invalid, "placement group %s (%s) keeps machines in one zone: remove placement.spread", name, g.Strategy)
		default:
			return nil
		}
	}
	return unknownName("placement group", placement.GetGroup(), known)
}

// checkRegion checks that the region exists and that the account may use it.
func (p *connected) checkRegion(ctx context.Context) error {
	region := p.config.Spec.GetRegion()
	_, err := provider.Cached(ctx, &p.cache, "region", catalogTTL, func() (bool, error) {
		out, err := p.ec2.DescribeRegions(ctx, &ec2.DescribeRegionsInput{AllRegions: awssdk.Bool(true)})
		if p.unimplemented(ctx, err, "the region is not checked") {
			return true, nil
		}
		var lookup *net.DNSError
		if errors.As(err, &lookup) && lookup.IsNotFound && p.config.Spec.GetEc2().GetUrl() == "" {
			// A nonexistent region has no endpoint that could list the valid ones.
			return false, unknownName("aws region", region, knownRegions())
		}
		if err != nil {
			return false, p.classify(ctx, "list regions", err)
		}
		var known []string
		for _, r := range out.Regions {
			if awssdk.ToString(r.RegionName) == region {
				if awssdk.ToString(r.OptInStatus) == "not-opted-in" {
					return false, provider.Errorf(provider.Invalid, "the account has not opted in to region %s: enable it in the account's settings", region)
				}
				return true, nil
			}
			known = append(known, awssdk.ToString(r.RegionName))
		}
		return false, unknownName("aws region", region, known)
	})
	return err
}

// knownRegions are for hints only ("AWS Regions", AWS General Reference).
func knownRegions() []string {
	return strings.Fields(`af-south-1 ap-east-1 ap-east-2 ap-northeast-1 ap-northeast-2 ap-northeast-3 ap-south-1 ap-south-2
		ap-southeast-1 ap-southeast-2 ap-southeast-3 ap-southeast-4 ap-southeast-5 ap-southeast-7 ca-central-1 ca-west-1
		cn-north-1 cn-northwest-1 eu-central-1 eu-central-2 eu-north-1 eu-south-1 eu-south-2 eu-west-1 eu-west-2 eu-west-3
		il-central-1 me-central-1 me-south-1 mx-central-1 sa-east-1 us-east-1 us-east-2 us-gov-east-1 us-gov-west-1 us-west-1 us-west-2`)
}
