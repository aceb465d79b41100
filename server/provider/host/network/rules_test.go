package network

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/e2e/support/need"
)

// TestWhoReachesWhom checks which networks can connect to each other, and whether the connections are masqueraded. It builds a shell
// script that loads the nftables tables of several providers in a private network namespace, and simulates one machine in each network
// with a further namespace. Network number i is 10.0.i.0/24, with the gateway at .1 and the machine at .2.
func TestWhoReachesWhom(t *testing.T) {
	need.Program(t, "ip", "nft", "mount")
	need.UserNamespaces(t)
	networks := []struct {
		name, cluster string
		table         string // the provider's nftables table
		routed        bool
	}{
		{name: "old1", cluster: "c1", table: "first"},
		{name: "old2", cluster: "c1", table: "first"},
		{name: "old3", cluster: "c1", table: "second"},
		{name: "new", cluster: "c1", table: "third", routed: true},
		{name: "foreign", cluster: "c2", table: "fourth", routed: true},
		{name: "world"}, // an outside network, which no provider manages
	}
	script := "mount -t tmpfs tmpfs /run; echo 1 > /proc/sys/net/ipv4/ip_forward\n"
	tables, number := map[string]map[string]Network{}, map[string]int{}
	for i, n := range networks {
		number[n.name] = i
		bridge, group := bridgeName(n.cluster, n.name), 0
		if n.table != "" {
			if tables[n.table] == nil {
				tables[n.table] = map[string]Network{}
			}
			network := Network{Name: n.name, Prefix: netip.MustParsePrefix(fmt.Sprintf("10.0.%d.0/24", i)), Routed: n.routed}
			tables[n.table][n.name] = network
			script += "nft -f - <<END\n" + ruleset(n.table, n.cluster, tables[n.table]) + "END\n"
			group = linkGroup(n.cluster, n.routed)
		}
		// Nothing listens on a machine, so "connection refused" proves that it was reached. It silently drops packets to port 1 that
		// come from its gateway's address, which reveals whether a connection was masqueraded.
		script += fmt.Sprintf(`ip netns add %[1]s; ip link add %[2]s group %[3]d type veth peer name eth0 netns %[1]s
ip address add 10.0.%[4]d.1/24 dev %[2]s; ip link set %[2]s up
ip netns exec %[1]s sh -ec 'ip address add 10.0.%[4]d.2/24 dev eth0; ip link set eth0 up; ip route add default via 10.0.%[4]d.1
nft "table ip t { chain c { type filter hook input priority 0; ip saddr 10.0.%[4]d.1 tcp dport 1 drop; }; }"'
`, n.name, bridge, group, i)
	}
	// "try FROM TO NUMBER" probes port 2 to test reachability, and then port 1 to test for masquerading.
	script += `answers() { ip netns exec $1 timeout 4 bash -c "exec 3<>/dev/tcp/10.0.$2.2/$3" 2>&1 | grep -q refused; }
try() { if ! answers $1 $3 2; then how=never; elif answers $1 $3 1; then how="as itself"; else how="as the gateway"; fi; echo "$1 $2 $how"; }
`
	// Each line is "FROM TO RESULT". "as itself" means routed without NAT, "as the gateway" masqueraded, and "never" blocked.
	want := []string{
		"new foreign never", // another cluster
		"new old1 as itself",
		"new world as the gateway",
		"old1 old2 never", // neither is routed, although old1's rules come first
		"old1 old3 never", // another provider's table
		"old1 world as the gateway",
		"old2 old1 never",
		"old3 new as itself",
		"world new never",
	}
	for _, line := range want {
		pair := strings.Fields(line)
		script += fmt.Sprintf("try %s %s %d &\n", pair[0], pair[1], number[pair[1]])
	}
	cmd := exec.Command("unshare", "--map-root-user", "--net", "--mount", "sh", "-ec", script+"wait")
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	got := strings.Split(strings.TrimSpace(string(out)), "\n")
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
