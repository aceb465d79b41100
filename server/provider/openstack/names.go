package openstack

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// The metadata and tag keys that identify the provider's resources.
const (
	keyCluster = provider.TagCluster
	keyMachine = provider.TagMachine
	keyPool    = provider.TagPool
	keySlot    = provider.TagSlot
	// keyDisk is a volume's position in hardware.disks, counted from 1. It is set on volumes that are kept (outlive their machine) or
	// that the provider attached itself. A kept volume with the number 0 is never attached again.
	keyDisk = provider.TagDisk
)

// portPrefix begins the names of ports; the rest is the machine's id.
const portPrefix = "pv-"

// maxTag is how long a tag may be (compute API reference, "Server tags"); metadata may have 255 characters.
const maxTag = 60

// tag formats a key and value as a tag. A value that is too long or contains a forbidden character is replaced by its hash.
func tag(key, value string) string {
	t := key + "=" + value
	if len(t) > maxTag || strings.ContainsAny(value, ",/") {
		sum := sha256.Sum256([]byte(value))
		t = key + "=" + hex.EncodeToString(sum[:])[:32]
	}
	return t
}

// clusterDescription returns the description of the cluster's ports and groups. Unlike tags it can be set at creation, and Neutron filters by it
// exactly.
func (p *Provider) clusterDescription() string { return keyCluster + "=" + p.cluster }

// machineDescription returns the description of a machine's resources that have no name, such as floating IPs.
func (p *Provider) machineDescription(machineID string) string {
	return p.clusterDescription() + " " + keyMachine + "=" + machineID
}

// machineOf parses the result of machineDescription.
func (p *Provider) machineOf(description string) (string, bool) {
	return strings.CutPrefix(description, p.machineDescription(""))
}

// invalidKeyChars matches the characters that Nova forbids in metadata keys.
var invalidKeyChars = regexp.MustCompile(`[^a-zA-Z0-9\-_:. ]`)

// metadata returns a server's metadata. Provisionr's keys override the pool's labels.
func (p *Provider) metadata(r *provisionrv1.LaunchRequest) map[string]string {
	m := map[string]string{}
	for k, v := range r.GetLabels() {
		m[invalidKeyChars.ReplaceAllString(k, "_")] = v
	}
	m[keyCluster] = p.cluster
	m[keyMachine] = r.GetMachineId()
	m[keyPool] = r.GetPool()
	m[keySlot] = r.GetSlot()
	m["Name"] = r.GetSlot()
	return m
}

func (p *Provider) machineTags(r *provisionrv1.LaunchRequest) []string {
	return []string{tag(keyCluster, p.cluster), tag(keyMachine, r.GetMachineId()), tag(keyPool, r.GetPool()), tag(keySlot, r.GetSlot())}
}

// maxLabelTag is how long a tag of Neutron may be.
const maxLabelTag = 255

// labelTags converts labels to Neutron tags, which may contain neither commas nor slashes (networking API reference, "Standard
// attributes tag").
func labelTags(labels map[string]string) []string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		all = append(all, text.Clip(strings.NewReplacer(",", "_", "/", "_").Replace(key+"="+labels[key]), maxLabelTag))
	}
	return all
}

// owns reports whether the server belongs to this cluster and, unless machineID is "", to that machine.
func (p *Provider) owns(s *servers.Server, machineID string) bool {
	owner := s.Metadata[keyMachine]
	if s.Metadata[keyCluster] != p.cluster || owner == "" {
		return false
	}
	return machineID == "" || owner == machineID
}

// machineOfPort returns the machine that a port of this cluster belongs to.
func (p *Provider) machineOfPort(port *ports.Port) (machineID string, ok bool) {
	if port.Description != p.clusterDescription() {
		return "", false
	}
	return strings.CutPrefix(port.Name, portPrefix)
}

// stateOf maps a server's status to a provider.State (compute API guide, "Server concepts").
func stateOf(s *servers.Server) provider.State {
	switch s.Status {
	case "DELETED", "SOFT_DELETED":
		return provider.Gone
	case "ERROR", "SHUTOFF", "PAUSED", "SUSPENDED", "SHELVED", "SHELVED_OFFLOADED":
		return provider.Stopped
	}
	if s.TaskState == "deleting" {
		return provider.Stopped
	}
	if s.Status == "BUILD" || s.Status == "REBUILD" {
		return provider.Starting
	}
	// This includes UNKNOWN, the status of a server in an unreachable cell, which must not be mistaken for a missing server.
	return provider.Running
}

// instanceOf converts a server. It prefers the port's addresses, which are known earlier and are more reliable.
func instanceOf(machineID string, s *servers.Server, port *ports.Port) provider.Instance {
	i := provider.Instance{MachineID: machineID, ProviderID: s.ID, State: stateOf(s)}
	var all []string
	if port != nil {
		for _, ip := range port.FixedIPs {
			all = append(all, ip.IPAddress)
		}
	}
	for _, list := range s.Addresses {
		entries, _ := list.([]any)
		for _, entry := range entries {
			fields, _ := entry.(map[string]any)
			switch address, _ := fields["addr"].(string); {
			case fields["OS-EXT-IPS:type"] == "floating":
				i.Public, _ = netip.ParseAddr(address)
			case port == nil:
				all = append(all, address)
			}
		}
	}
	i.Address, i.Address6 = pickAddresses(all)
	return i
}

// pickAddresses returns the first IPv4 address and the first IPv6 address. Without an IPv4 address, the IPv6 address is the first
// result.
func pickAddresses(all []string) (first, second netip.Addr) {
	var v4, v6 netip.Addr
	for _, text := range all {
		a, err := netip.ParseAddr(text)
		switch {
		case err != nil:
		case a.Is4():
			v4 = cmp.Or(v4, a)
		default:
			v6 = cmp.Or(v6, a)
		}
	}
	if !v4.IsValid() {
		return v6, netip.Addr{}
	}
	return v4, v6
}

func containsAll(have, want []string) bool {
	return !slices.ContainsFunc(want, func(s string) bool { return !slices.Contains(have, s) })
}
