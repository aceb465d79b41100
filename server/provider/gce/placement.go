package gce

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// reservedAddresses returns the region's public addresses that the project has reserved
// (https://cloud.google.com/compute/docs/ip-addresses/configure-static-external-ip-address).
func (p connected) reservedAddresses(ctx context.Context) ([]*compute.Address, error) {
	list := p.api.Addresses.List(p.project, p.region).MaxResults(listPageSize)
	all, err := collectPages(ctx, list.Pages, func(page *compute.AddressList) []*compute.Address { return page.Items })
	return slices.DeleteFunc(all, func(a *compute.Address) bool { return a.AddressType == "INTERNAL" }), p.classify("list addresses", err)
}

// keyName matches the name of a Cloud KMS key, with or without a version, and captures its location
// (https://cloud.google.com/kms/docs/resource-hierarchy).
var keyName = regexp.MustCompile(`^projects/[^/]+/locations/([^/]+)/keyRings/[^/]+/cryptoKeys/[^/]+(/cryptoKeyVersions/[0-9]+)?$`)

// checkKey rejects a disk encryption key that is malformed or in another region
// (https://cloud.google.com/compute/docs/disks/customer-managed-encryption, restrictions).
func (p *Provider) checkKey(key string) error {
	if key == "" {
		return nil
	}
	match := keyName.FindStringSubmatch(key)
	if match == nil {
		return provider.Errorf(provider.Invalid,
			"gce: %q is not a disk encryption key, such as projects/PROJECT/locations/%s/keyRings/RING/cryptoKeys/KEY", key, p.region)
	}
	location := match[1]
	isSingleRegion := strings.Contains(location, "-") // unlike "global", or a multi-region such as "europe"
	if isSingleRegion && location != p.region {
		return provider.Errorf(provider.Invalid, "gce: key %s is in location %s: disks in %s need a key in that region", key, location, p.region)
	}
	return nil
}

// checkPlacement validates the network tags and reserved addresses of a placement.
func (p connected) checkPlacement(ctx context.Context, placement *provisionrv1.Placement) error {
	for _, group := range placement.GetFirewallGroups() {
		if !validName.MatchString(group) {
			return provider.Errorf(provider.Invalid, "gce: %q in placement.firewallGroups is not a valid network tag, such as web-servers", group)
		}
	}
	wanted := placement.GetPublicAddresses()
	if len(wanted) == 0 {
		return nil
	}
	all, err := p.reservedAddresses(ctx)
	if err != nil {
		return err
	}
	known := namesOf(all, func(a *compute.Address) string { return a.Address })
	for _, address := range wanted {
		if !slices.Contains(known, address) {
			return p.unknownName("reserved address", address, "region "+p.region, known, nil)
		}
	}
	return nil
}

// checkAddressFree returns a Held (retry later) error while another instance uses the machine's reserved address. An insert would fail
// permanently in that case.
func (p connected) checkAddressFree(ctx context.Context, r *provisionrv1.LaunchRequest) error {
	if r.GetPublicAddress() == "" {
		return nil
	}
	all, err := p.reservedAddresses(ctx)
	if err != nil {
		return inconclusive(err)
	}
	for _, a := range all {
		if a.Address == r.GetPublicAddress() && len(a.Users) > 0 && baseName(a.Users[0]) != instanceName(r.GetMachineId()) {
			return provider.Errorf(provider.Held, "gce: address %s of %s is in use by %s", a.Address, r.GetSlot(), baseName(a.Users[0]))
		}
	}
	return nil
}
