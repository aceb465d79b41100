//go:build linux

package firewall

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

// policyDrop is NF_DROP of linux/netfilter.h, as a chain's policy is encoded.
const policyDrop = "\x00\x00\x00\x00"

// families has the names of nft(8).
var families = map[byte]string{
	unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6", unix.NFPROTO_NETDEV: "netdev", unix.NFPROTO_BRIDGE: "bridge",
}

// otherTable is an nftables table of another program.
type otherTable struct {
	name string
	// hooked is set if the machine's own traffic passes the table, and dropping names a chain that drops it unless a rule accepts it.
	hooked   bool
	dropping string
	// prefixes has the first words of the other chains' names, such as ufw in ufw-user-input. They tell which program made them.
	prefixes []string
}

func (t *otherTable) String() string {
	var details []string
	if t.dropping != "" {
		details = append(details, t.dropping+" drops by default")
	}
	if len(t.prefixes) > 0 {
		details = append(details, "chains of "+strings.Join(t.prefixes[:min(len(t.prefixes), 3)], ", "))
	}
	if details == nil {
		return "table " + t.name
	}
	return fmt.Sprintf("table %s (%s)", t.name, strings.Join(details, "; "))
}

// Others describes the packet filters of other programs that a connection to the machine must pass, the most suspicious first. ipv6 selects
// the connection's protocol. Filters that cannot be read are left out.
func Others(h *host.Host, ipv6 bool) (filters []string) {
	unrelated, legacy := byte(unix.NFPROTO_IPV6), "/proc/net/ip_tables_names"
	if ipv6 {
		unrelated, legacy = unix.NFPROTO_IPV4, "/proc/net/ip6_tables_names"
	}
	tables := otherTables(unrelated)
	slices.SortStableFunc(tables, func(a, b *otherTable) int { return cmp.Compare(len(b.dropping), len(a.dropping)) })
	for _, t := range tables {
		if t.hooked {
			filters = append(filters, t.String())
		}
	}
	if names, _ := h.ReadFile(legacy); len(names) > 0 {
		filters = append(filters, "iptables-legacy")
	}
	return filters
}

// otherTables returns the tables that have chains, except ours and those of one family.
func otherTables(except byte) (tables []*otherTable) {
	chains, _ := rtnl.Dump(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(getChain, unix.NLM_F_DUMP)
		request.AddData(&nl.Nfgenmsg{NfgenFamily: unix.NFPROTO_UNSPEC})
		return request.Execute(unix.NETLINK_NETFILTER, 0)
	})
	for _, message := range chains {
		chain, err := decode(message[min(nl.SizeofNfgenmsg, len(message)):])
		if err != nil || len(chain) == 0 || message[0] == except || families[message[0]] == "" {
			continue
		}
		name := families[message[0]] + " " + chain.text(attrTable)
		if name == "inet "+table {
			continue
		}
		// The kernel lists the chains table by table.
		if len(tables) == 0 || tables[len(tables)-1].name != name {
			tables = append(tables, &otherTable{name: name})
		}
		tables[len(tables)-1].add(chain)
	}
	return tables
}

func (t *otherTable) add(chain object) {
	name := chain.text(unix.NFTA_CHAIN_NAME)
	hook, _ := decode(chain[unix.NFTA_CHAIN_HOOK]) // Only a base chain has one.
	switch number := hook[unix.NFTA_HOOK_HOOKNUM]; {
	case len(number) != 4:
		if prefix, _, ok := strings.Cut(name, "-"); ok && !slices.Contains(t.prefixes, prefix) {
			t.prefixes = append(t.prefixes, prefix)
		}
	case binary.BigEndian.Uint32(number) != unix.NF_INET_FORWARD:
		t.hooked = true
		if string(chain[unix.NFTA_CHAIN_POLICY]) == policyDrop {
			t.dropping = cmp.Or(t.dropping, name)
		}
	}
}
