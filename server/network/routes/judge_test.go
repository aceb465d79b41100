package routes

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func row(m proto.Message, name, text string) any {
	if err := prototext.Unmarshal(fmt.Appendf(nil, "metadata {name: %q generation: 1} %s", name, text), m); err != nil {
		panic(err)
	}
	return m
}

func pool(name, spec string) any { return row(&provisionrv1.Pool{}, name, "spec {size: 3 "+spec+"}") }
func vpn(spec string) any        { return row(&provisionrv1.Vpn{}, "wg", "spec {"+spec+"}") }
func server(address string) any {
	return row(&provisionrv1.Member{}, "s1", `agent_address: "`+address+`:7444"`)
}

// network returns a network of the provider with the same name. The name is a letter, whose code gives the range: "a" has 10.97.0.0/16.
func network(name, spec, rest string) any {
	return row(&provisionrv1.Network{}, name, fmt.Sprintf(`spec {provider: %q cidr: "10.%d.0.0/16" %s} %s`, name, name[0], spec, rest))
}

func onHost(name, owner string) any {
	return row(&provisionrv1.Provider{}, name, `spec {local {owner: "`+owner+`"}}`)
}

// snapshot has the clouds a, b and c, a machine of pool db at a, and then the rows.
func snapshot(t *testing.T, rows ...any) *state.Snapshot {
	t.Helper()
	store := state.New()
	tx := store.Begin()
	for _, name := range []string{"a", "b", "c"} {
		tx.Put(row(&provisionrv1.Provider{}, name, "spec {aws {}}"))
		tx.Put(network(name, "", ""))
	}
	tx.Put(row(&provisionrv1.Machine{}, "m-1", `spec {pool: "db" slot: "db-1" index: 1 provider: "a" network: "a"} status {phase: PHASE_READY}`))
	for _, r := range rows {
		tx.Put(r)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	return store.Read()
}

// formatVerdicts formats each checked route as "POOL@NETWORK POOL@NETWORK HOW". A missing route gets the prefix "refused" and its
// remedy. A bare "@" is the servers.
func formatVerdicts(verdicts []Verdict) (all []string) {
	for _, v := range verdicts {
		line := fmt.Sprintf("%s@%s %s@%s %s", v.From.Pool, v.From.At.Network, v.To.Pool, v.To.At.Network, v.How)
		if !v.Exists {
			line = "refused " + line + ": " + v.Remedy
		}
		all = append(all, line)
	}
	return all
}

const (
	inVpn      = `vpn {name: "wg"} `
	withPublic = `placement {public_address: true} `
	joinsAB    = `networks: ["a", "b"] `
	listsDB    = `files {path: "/x" template: "{{ range members \"db\" }}{{ end }}"} `
)

// Safeguard: A move is refused unless declared routes or a Vpn join the networks.
func TestJudgeAMove(t *testing.T) {
	routed := network("b", `routed_to: "a"`, "")
	relay := func(spec string) any { return pool("hub", `vpn {name: "wg" relay: true} `+spec) }
	for _, c := range []struct {
		name string
		// db is added to the spec of the pool that moves from a to b.
		db   string
		rows []any
		// want has, for each verdict, how it begins and, after "…", something that follows.
		want []string
	}{
		{"nothing is declared", "", nil, []string{"refused db@b db@a … add `routedTo: [b]` to Network a"}},
		{"the new network names the old", "", []any{routed}, []string{"db@b db@a by the routes"}},
		{"the old network names the new", "", []any{network("a", `routed_to: "b"`, "")}, []string{"db@b db@a by the routes"}},
		{"routes do not chain", "", []any{network("c", `routed_to: ["a", "b"]`, "")}, []string{"refused"}},
		{"one host", "", []any{onHost("a", "s1"), onHost("b", "s1"), network("b", "", "host_routes: true")}, []string{"db@b db@a through their host"}},
		{"older networks of one host", "", []any{onHost("a", "s1"), onHost("b", "s1")}, []string{"refused … and their host routes"}},
		{"two hosts", "", []any{onHost("a", "s1"), onHost("b", "s2"), network("b", "", "host_routes: true")}, []string{"refused"}},
		{"a vpn that joins nothing", inVpn + withPublic, []any{vpn("")}, []string{"refused … spec.networks of Vpn wg"}},
		{"a vpn with public addresses", inVpn + withPublic, []any{vpn(joinsAB)}, []string{"db@b db@a through vpn wg"}},
		{"a vpn over routes", inVpn, []any{vpn(joinsAB), routed}, []string{"db@b db@a through vpn wg"}},
		{"a vpn without endpoints", inVpn, []any{vpn(joinsAB)}, []string{"refused … placement.publicAddress"}},
		{"a public relay", inVpn, []any{vpn(joinsAB), relay(`provider: "a" ` + withPublic)}, []string{"db@b db@a through a relay"}},
		{"a private relay", inVpn, []any{vpn(joinsAB), relay(`provider: "a"`)}, []string{"refused … no relay is within reach"}},
		{"above the mesh limit", inVpn + withPublic, []any{vpn(joinsAB + "mesh_limit: 6"), relay(`provider: "b"`)}, []string{"refused … raise meshLimit"}},
		{"a template refers to it", "", []any{routed, pool("app", `provider: "a" `+listsDB)}, []string{"db@b db@a", "db@b app@a by the routes"}},
		{"it admits a role elsewhere", `firewall {rules {name: "r" ports: "1" from: "role:web"}}`, []any{routed, pool("app", `provider: "c" roles: "web"`)},
			[]string{"db@b db@a", "refused db@b app@c"}},
		{"it drops a pool elsewhere", `firewall {rules {name: "r" ports: "1" from: "pool:app" drop: true}}`, []any{routed, pool("app", `provider: "c"`)},
			[]string{"db@b db@a"}},
		{"a referring pool outside the vpn", inVpn + withPublic, []any{vpn(joinsAB), routed, pool("app", `provider: "a" `+listsDB)},
			[]string{"db@b db@a", "refused db@b app@a … `vpn: {name: wg}`"}},
		{"servers in the old network", inVpn + withPublic, []any{vpn(joinsAB), server("10.97.0.5")},
			[]string{"refused db@b @ … --network-host b=ADDRESS", "db@b db@a"}},
		{"servers that are routed", "", []any{routed, server("10.97.0.5")}, []string{"db@b db@a"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := snapshot(t, append(c.rows, pool("db", `provider: "a" `+c.db))...)
			got := formatVerdicts(Judge(before, snapshot(t, append(c.rows, pool("db", `provider: "b" `+c.db))...)))
			ok := len(got) == len(c.want)
			for i := 0; ok && i < len(got); i++ {
				begins, follows, _ := strings.Cut(c.want[i], " … ")
				ok = strings.HasPrefix(got[i], begins) && strings.Contains(got[i], follows)
			}
			if !ok {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestPoolsInOnePlaceEachAreNotJudged(t *testing.T) {
	db := pool("db", `provider: "a"`)
	if got := Judge(snapshot(t, db), snapshot(t, db, pool("app", `provider: "c" `+listsDB))); got != nil {
		t.Errorf("got %q, want no verdict", formatVerdicts(got))
	}
}

func TestRemovingARouteInUseIsRefused(t *testing.T) {
	spread := pool("db", `providers: ["a", "b"]`)
	got := Judge(snapshot(t, spread, network("b", `routed_to: "a"`, "")), snapshot(t, spread))
	if len(got) != 1 || got[0].Exists {
		t.Errorf("got %q, want a refusal", formatVerdicts(got))
	}
}
