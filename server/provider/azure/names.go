package azure

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/server/provider"
)

// tagAttempt records the number of the launch attempt that created a VM. The VM contains only that attempt's join token.
const tagAttempt = "provisionr-attempt"

// Resource types, as they appear in resource IDs.
const (
	networkType       = "Microsoft.Network/virtualNetworks"
	securityGroupType = "Microsoft.Network/networkSecurityGroups"
	appGroupType      = "Microsoft.Network/applicationSecurityGroups"
	proximityType     = "Microsoft.Compute/proximityPlacementGroups"
	identityType      = "Microsoft.ManagedIdentity/userAssignedIdentities"
)

// nameOf returns the name of a machine's VM, interface and public address. It is also the machine's provider ID.
func nameOf(machineID string) string { return "pv-" + strings.TrimPrefix(machineID, "m-") }

// prefix returns the name prefix of security groups and kept disks. It contains a hash of the cluster and region, because several of
// them may share a resource group, in which names must be unique.
func (p *Provider) prefix() string {
	sum := sha256.Sum256([]byte(p.cluster + "/" + p.region))
	return fmt.Sprintf("pv-%x-", sum[:4])
}

// resourceGroupID returns the ID of the resource group.
func (p *Provider) resourceGroupID() string {
	return "/subscriptions/" + p.subscription + "/resourceGroups/" + p.resourceGroup
}

// idOf returns the ID of a resource that is given by its ID, or by its name in the resource group.
func (p *Provider) idOf(resourceType, name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return p.resourceGroupID() + "/providers/" + resourceType + "/" + name
}

// baseName returns the last segment of a resource ID, which is the resource's name.
func baseName(id string) string { return id[strings.LastIndexByte(id, '/')+1:] }

// inRegion reports whether a location is the provider's region. Azure spells it westeurope or West Europe.
func (p *Provider) inRegion(location *string) bool {
	return strings.EqualFold(strings.ReplaceAll(deref(location), " ", ""), p.region)
}

// owns reports whether a resource is this provider's.
func (p *Provider) owns(location *string, tags map[string]*string) bool {
	return p.inRegion(location) && tag(tags, provider.TagCluster) == p.cluster
}

// machineOf returns the ID of the machine that a resource belongs to and is deleted with. It returns "" if the resource has no machine
// tag or is not this provider's.
func (p *Provider) machineOf(location *string, tags map[string]*string) string {
	if !p.owns(location, tags) {
		return ""
	}
	return tag(tags, provider.TagMachine)
}

// tag returns the value of a tag, or "".
func tag(tags map[string]*string, key string) string {
	for k, value := range tags {
		if strings.EqualFold(k, key) {
			return deref(value)
		}
	}
	return ""
}

// tagsOf converts labels to Azure tags, whose keys are case-insensitive and cannot contain certain characters ("Use tags to organize
// your Azure resources"). If keys differ only in case, the lower-case key wins, because Provisionr's own keys are lower case.
func tagsOf(labels map[string]string) map[string]*string {
	tags, seen := map[string]*string{}, map[string]bool{}
	for _, label := range slices.Backward(slices.Sorted(maps.Keys(labels))) {
		key := strings.Map(func(r rune) rune {
			if strings.ContainsRune(`<>%&\?/`, r) {
				return '_'
			}
			return r
		}, label)
		// Drop labels such as "Provisionr-Machine", which could make a kept disk look like a disk that is deleted with its machine.
		lower := strings.ToLower(key)
		mimicsOwnTag := strings.HasPrefix(lower, "provisionr-") && key != lower
		if !seen[lower] && !mimicsOwnTag {
			tags[key] = new(labels[label])
			seen[lower] = true
		}
	}
	return tags
}
