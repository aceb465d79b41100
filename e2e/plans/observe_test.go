package plans

import (
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// observation is a snapshot of what exists on the machines, in the cloud and in DNS. The test takes one before and one after applying a
// manifest, and checks that the plan announced every difference between them.
type observation struct {
	// machines are the cloud's instances by slot.
	machines map[string]*machine
	// groups are the cloud's firewall rules by pool.
	groups map[string][]provider.FirewallRule
	// records is the set of A, CNAME, SRV and TXT records, by name and type.
	records map[record]bool
}

type record struct{ name, kind string }

type machine struct {
	id, slot, pool string
	address        netip.Addr
	*desired.State
	// files contains, by path, the files on the machine's disk that the random manifests can affect.
	files map[string]file
	// items are the entries of its desired state.
	items map[item]string
}

type file struct {
	content string
	mode    fs.FileMode
}

// item is a field of the desired state and, in a list or map, the name of one entry.
type item struct{ field, name string }

func (c *cluster) observe() observation {
	w := observation{map[string]*machine{}, map[string][]provider.FirewallRule{}, c.records()}
	for _, i := range c.cloud.Instances() {
		noted, _ := c.agents.Load(i.MachineID)
		m := &machine{i.MachineID, i.Request.GetSlot(), i.Request.GetPool(), i.Address, noted.(appliedState).state, map[string]file{}, map[item]string{}}
		for _, path := range []string{"/etc/a", "/etc/b", "/etc/hosts", "/etc/hostname"} {
			if f, ok := c.read(filepath.Join(noted.(appliedState).root, path)); ok {
				m.files[path] = f
			}
		}
		m.addItems(m.Pool)
		m.addItems(m.Machine)
		w.machines[m.slot] = m
		w.groups[m.pool], _ = c.cloud.Rules(i.Cluster, m.pool)
	}
	return w
}

func (c *cluster) records() map[record]bool {
	listed, err := c.api.Infra.ListRecords(c.t.Context(), &provisionrv1.ListRecordsRequest{})
	c.must(err)
	all := map[record]bool{}
	for _, r := range listed.Records {
		if slices.Contains([]string{"A", "CNAME", "SRV", "TXT"}, r.Type) {
			all[record{strings.TrimSuffix(r.Name, "."), r.Type}] = true
		}
	}
	return all
}

func (c *cluster) read(path string) (file, bool) {
	info, err := os.Lstat(path)
	if os.IsNotExist(err) {
		return file{}, false
	}
	c.must(err)
	if target, err := os.Readlink(path); err == nil {
		return file{content: target, mode: fs.ModeSymlink}, true
	}
	content, err := os.ReadFile(path)
	c.must(err)
	return file{string(content), info.Mode()}, true
}

// addItems flattens a component of the desired state into m.items. It uses reflection, so that new fields are covered automatically.
func (m *machine) addItems(component proto.Message) {
	for f, v := range component.ProtoReflect().Range {
		switch {
		case f.IsMap():
			for key, value := range v.Map().Range {
				m.items[item{f.JSONName(), key.String()}] = value.String()
			}
		case f.IsList():
			for i := range v.List().Len() {
				name, text := describe(v.List().Get(i))
				m.items[item{f.JSONName(), name}] = text
			}
		default:
			_, m.items[item{f.JSONName(), ""}] = describe(v)
		}
	}
}

// describe returns the name of a value, which is the first field of a message, and all of it as text.
func describe(v protoreflect.Value) (name, text string) {
	message, ok := v.Interface().(protoreflect.Message)
	if !ok {
		return v.String(), v.String()
	}
	return message.Get(message.Descriptor().Fields().Get(0)).String(), fmt.Sprint(message.Interface())
}

// packet is the first packet of a connection. slot and pool are empty unless a machine sends it.
type packet struct {
	from       netip.Addr
	slot, pool string
	protocol   string
	port       uint16
}

func (p packet) String() string {
	return fmt.Sprintf("%s %d from %s %s", p.protocol, p.port, p.from, p.slot)
}

// admits reports whether the machine's own firewall, according to its desired state, accepts p.
func (m *machine) admits(p packet) bool {
	hasMatchingRule := func(drop bool) bool {
		return slices.ContainsFunc(m.Pool.GetFirewall().GetRules(), func(r *agentv1.FirewallRule) bool {
			within := func(ports *agentv1.PortRange) bool {
				return ports.GetFirst() <= uint32(p.port) && uint32(p.port) <= ports.GetLast()
			}
			return r.GetDrop() == drop && r.GetProtocol() == p.protocol && slices.ContainsFunc(r.GetPorts(), within) &&
				(slices.Contains(r.GetPools(), p.pool) || slices.Contains(r.GetMachines(), p.slot) ||
					slices.ContainsFunc(r.GetCidrs(), func(cidr string) bool { return netip.MustParsePrefix(cidr).Contains(p.from) }))
		})
	}
	vpn := p.protocol == "udp" && uint32(p.port) == m.Machine.GetVpn().GetPort()
	// An enabled firewall accepts a packet if no drop rule matches, and it is VPN traffic or an allow rule matches.
	return !m.Pool.GetFirewall().GetEnabled() || !hasMatchingRule(true) && (vpn || hasMatchingRule(false))
}

// admits reports whether the pool's firewall group in the cloud accepts p.
func (w observation) admits(pool string, p packet) bool {
	return slices.ContainsFunc(w.groups[pool], func(r provider.FirewallRule) bool {
		return (r.Protocol == "all" || r.Protocol == p.protocol && r.First <= p.port && p.port <= r.Last) &&
			(r.From.Contains(p.from) || r.Pool != "" && r.Pool == p.pool)
	})
}
