package network

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
)

// linkGroup returns the number of an interface group (ip-link(8)). Each cluster has two groups: one for the bridges of its routed
// networks and one for the bridges of its unrouted networks. A network is routed if the host forwards traffic without NAT between it
// and the cluster's other networks.
//
// Firewall rules match other networks by group instead of by name, so that one provider's table need not change when another provider
// adds a network.
func linkGroup(cluster string, routed bool) int {
	sum := sha256.Sum256([]byte("group:" + cluster))
	// Bits 1 to 29 identify the cluster, and bit 0 is set for routed bridges. Bit 30 keeps the number away from the default group, 0.
	clusterBits := binary.BigEndian.Uint32(sum[:]) >> 3
	group := int(1<<30 | clusterBits<<1)
	if routed {
		group++
	}
	return group
}

// peerGroups returns an nft expression for the interface groups of n's peers, the networks that it reaches without NAT. Two networks
// are peers if at least one of them is routed. For example, if a is routed and b and c are not, a is a peer of b and of c, but b is not
// a peer of c.
func peerGroups(cluster string, n Network) string {
	if n.Routed {
		return fmt.Sprintf("{ %d, %d }", linkGroup(cluster, false), linkGroup(cluster, true))
	}
	return fmt.Sprint(linkGroup(cluster, true))
}

// ruleset returns an nft(8) script that replaces a provider's whole table in one transaction. The script first declares the table, so
// that deleting it succeeds even if it did not exist.
//
// Machines reach peer networks with their own addresses, and everything else with the host's address. From outside, machines receive
// only replies to their own connections, and connections made by the host itself, which do not pass the forward chain.
func ruleset(table, cluster string, networks map[string]Network) string {
	var nat, drops, forward strings.Builder
	for _, name := range slices.Sorted(maps.Keys(networks)) {
		n, bridge := networks[name], bridgeName(cluster, name)
		peers := peerGroups(cluster, n)
		// Masquerade traffic that leaves the network, unless it goes to a peer.
		fmt.Fprintf(&nat, "\t\tip saddr %[1]s ip daddr != %[1]s oifname != %[2]q oifgroup != %[3]s masquerade\n", n.Prefix, bridge, peers)
		// Drop packets with a spoofed source address. The drops of all networks come before any accept rule.
		fmt.Fprintf(&drops, "\t\tiifname %q ip saddr != %s drop\n", bridge, n.Prefix)
		if !n.Routed {
			// Drop traffic to and from the other unrouted networks.
			fmt.Fprintf(&drops, "\t\tiifname %[1]q oifname != %[1]q oifgroup %[2]d drop\n", bridge, linkGroup(cluster, false))
			fmt.Fprintf(&drops, "\t\toifname %[1]q iifname != %[1]q iifgroup %[2]d drop\n", bridge, linkGroup(cluster, false))
		}
		// Accept everything outbound. Inbound, accept only traffic from peers and replies.
		fmt.Fprintf(&forward, "\t\tiifname %q accept\n", bridge)
		fmt.Fprintf(&forward, "\t\toifname %q iifgroup %s accept\n", bridge, peers)
		fmt.Fprintf(&forward, "\t\toifname %q ct state established,related accept\n", bridge)
		fmt.Fprintf(&forward, "\t\toifname %q drop\n", bridge)
	}
	return fmt.Sprintf(`table inet %[1]s {}
delete table inet %[1]s
table inet %[1]s {
	chain postrouting {
		type nat hook postrouting priority srcnat; policy accept;
%[2]s	}
	chain forward {
		type filter hook forward priority filter; policy accept;
%[3]s%[4]s	}
}
`, table, &nat, &drops, &forward)
}

// removeRules removes the table. A missing table is not an error.
func removeRules(ctx context.Context, table string) error {
	return runNft(ctx, fmt.Sprintf("table inet %[1]s {}\ndelete table inet %[1]s\n", table))
}

// runNft runs a script of nft commands as one transaction.
func runNft(ctx context.Context, commands string) error {
	program, err := exec.LookPath("nft")
	if err != nil {
		return errs.New(errs.Unsupported, "cannot set firewall rules: %w", err).WithHint("apt-get install nftables")
	}
	cmd := exec.CommandContext(ctx, program, "-f", "-")
	cmd.Stdin = strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot set firewall rules: nft: %w: %s", err, bytes.TrimSpace(out[:min(len(out), 1000)]))
	}
	return nil
}
