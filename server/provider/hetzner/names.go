package hetzner

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

type labels = map[string]string

// Label keys that are used in addition to those of package provider.
const (
	// tagRegion distinguishes the resources of providers that share a cluster and a project.
	tagRegion = "provisionr-region"
	// tagAttempt records the launch attempt whose join token a server has. tagNetwork records the ID of the network that gives the
	// machine its address.
	tagAttempt = "provisionr-attempt"
	tagNetwork = "provisionr-network"
)

// maxLabel is the maximum length of a label value, of a label key without its prefix (API reference, "Labels"), and of a server name.
const maxLabel = 63

// sanitizeLabel returns text as a valid label value, which is also a valid key unless it is empty.
func sanitizeLabel(text string) string {
	text = strings.Map(func(r rune) rune {
		isLetter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		isDigit := '0' <= r && r <= '9'
		if isLetter || isDigit || r == '-' || r == '.' {
			return r
		}
		return '_'
	}, text)
	return strings.Trim(text[:min(len(text), maxLabel)], "-_.")
}

// userLabels converts a manifest's labels to valid Hetzner labels, and drops any that could be mistaken for Provisionr's own.
func userLabels(given labels) labels {
	out := labels{}
	for _, original := range slices.Sorted(maps.Keys(given)) {
		key := original
		if ok, _ := hcloud.ValidateResourceLabels(map[string]any{key: ""}); !ok || strings.HasPrefix(key, "hetzner.cloud/") {
			key = sanitizeLabel(key)
		}
		if key != "" && !strings.HasPrefix(key, "provisionr-") {
			out[key] = sanitizeLabel(given[original])
		}
	}
	return out
}

// labelsOf converts the result of provider.MachineTags or provider.KeptDiskTags to Hetzner labels, and adds the cluster and region.
func (p *Provider) labelsOf(tags labels) *labels {
	out := userLabels(tags)
	for _, key := range []string{provider.TagPool, provider.TagSlot, provider.TagMachine, provider.TagDisk} {
		if value, ok := tags[key]; ok {
			out[key] = value
		}
	}
	out[provider.TagCluster], out[tagRegion] = p.cluster, p.region
	return &out
}

// resourceName returns "SLOT-UNIQUE", such as "web-1-m-abc". The slot is only there for readability, and is truncated to fit maxLabel.
func resourceName(slot, unique string) string {
	room := max(0, maxLabel-1-len(unique))
	prefix := strings.TrimRight(slot[:min(len(slot), room)], "-")
	return strings.TrimLeft(prefix+"-"+unique, "-")
}

// serverName returns the name of a launch's server. It includes the machine ID, because a machine and its replacement share a slot and
// may exist at the same time.
func serverName(r *provisionrv1.LaunchRequest) string {
	return resourceName(r.GetSlot(), r.GetMachineId())
}

// volumeName returns the name of the volume for a data disk. A kept disk outlives its machine, so its name is the same for all machines
// of the slot.
func (p *Provider) volumeName(r *provisionrv1.LaunchRequest, number uint32) string {
	if !slices.Contains(r.GetKeptDisks(), number) {
		return resourceName(r.GetSlot(), fmt.Sprintf("%s-disk-%d", r.GetMachineId(), number))
	}
	sum := sha256.Sum256([]byte(p.cluster + "/" + p.region + "/" + r.GetSlot()))
	return resourceName(r.GetSlot(), fmt.Sprintf("%x-disk-%s", sum[:6], provider.DiskName(number, r.GetDiskSet())))
}

// firewallName returns the name of a pool's firewall. It fits the API's limit of 128 characters ("Create a Firewall").
func (p *Provider) firewallName(pool string) string {
	sum := sha256.Sum256([]byte(p.cluster + "/" + p.region))
	return fmt.Sprintf("provisionr-%s-%x", pool, sum[:6])
}
