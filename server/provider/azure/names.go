package azure

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/server/provider"
)

// tagAttempt is the launch attempt that created a VM. Only that attempt's token is in it.
const tagAttempt = "provisionr-attempt"

// The types of resources, as their IDs have them.
const (
	networkType   = "Microsoft.Network/virtualNetworks"
	filterType    = "Microsoft.Network/networkSecurityGroups"
	sourceType    = "Microsoft.Network/applicationSecurityGroups"
	proximityType = "Microsoft.Compute/proximityPlacementGroups"
	identityType  = "Microsoft.ManagedIdentity/userAssignedIdentities"
)

// nameOf returns the name of a machine's VM, interface and public address. It is also the machine's provider ID.
func nameOf(machineID string) string { return "pv-" + strings.TrimPrefix(machineID, "m-") }

// prefix begins the names of groups and kept disks. Clusters and regions may share a resource group, in which names are unique.
func (p *Provider) prefix() string {
	sum := sha256.Sum256([]byte(p.cluster + "/" + p.region))
	return fmt.Sprintf("pv-%x-", sum[:4])
}

// groupID returns the ID of the resource group.
func (p *Provider) groupID() string {
	return "/subscriptions/" + p.subscription + "/resourceGroups/" + p.group
}

// idOf returns the ID of a resource that is given by its ID, or by its name in the resource group.
func (p *Provider) idOf(resourceType, name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return p.groupID() + "/providers/" + resourceType + "/" + name
}

// base returns the name in an ID.
func base(id string) string { return id[strings.LastIndexByte(id, '/')+1:] }

// here reports whether a location is the provider's region. Azure spells it westeurope or West Europe.
func (p *Provider) here(location *string) bool {
	return strings.EqualFold(strings.ReplaceAll(val(location), " ", ""), p.region)
}

// owns reports whether a resource is this provider's.
func (p *Provider) owns(location *string, tags map[string]*string) bool {
	return p.here(location) && tag(tags, provider.TagCluster) == p.cluster
}

// machineOf returns the machine with which a resource is deleted, or "" if there is none or it is not this provider's.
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
			return val(value)
		}
	}
	return ""
}

// tagsOf converts labels to tags, whose keys have no case and exclude some characters ("Use tags to organize your Azure resources").
// Of keys that differ only in case the lower-case one wins, as ours are.
func tagsOf(labels map[string]string) map[string]*string {
	tags, seen := map[string]*string{}, map[string]bool{}
	for _, label := range slices.Backward(slices.Sorted(maps.Keys(labels))) {
		key := strings.Map(func(r rune) rune {
			if strings.ContainsRune(`<>%&\?/`, r) {
				return '_'
			}
			return r
		}, label)
		// Such a label could pass a kept disk off as a machine's.
		lower := strings.ToLower(key)
		mimics := strings.HasPrefix(lower, "provisionr-") && key != lower
		if !seen[lower] && !mimics {
			tags[key], seen[lower] = new(labels[label]), true
		}
	}
	return tags
}
