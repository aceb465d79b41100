package host

import (
	"regexp"
	"strings"
	"testing"
)

// estate is a manifest with the pools web (three machines, labelled env=test) and db (one machine), and objects of several other kinds.
// Its simulated machines never finish booting, so their agents never connect.
const estate = `
{apiVersion: provisionr/v1, kind: Provider, metadata: {name: lab}, spec: {sim: {owner: s1, latency: 1ms, boot: 1h}}}
---
{apiVersion: provisionr/v1, kind: Network, metadata: {name: lab}, spec: {provider: lab, cidr: 127.93.9.0/24, managed: true}}
---
{apiVersion: provisionr/v1, kind: Zone, metadata: {name: shop}, spec: {domain: shop.test, records: [{name: www, addresses: [192.0.2.1]}]}}
---
{apiVersion: provisionr/v1, kind: Vpn, metadata: {name: office}, spec: {cidr: 10.99.0.0/24}}
---
{apiVersion: provisionr/v1, kind: VpnPeer, metadata: {name: laptop}, spec: {vpn: office, publicKey: "xTIBA5rboUvnH4htodjb6e697QjLERt1NAB4mZqp8Dg="}}
---
{apiVersion: provisionr/v1, kind: User, metadata: {name: ann}, spec: {role: viewer}}
---
{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web, labels: {env: test}},
 spec: {size: 3, provider: lab, network: lab, zone: shop, os: {distribution: debian, release: "12"}}}
---
{apiVersion: provisionr/v1, kind: Pool, metadata: {name: db}, spec: {size: 1, provider: lab, network: lab, os: {distribution: debian, release: "12"}}}
`

// expectOutputs runs "provisionr LINE" in a shell for each pair of a line and a pattern. A line that begins with ! must fail.
func (s *site) expectOutputs(pairs ...string) {
	s.Helper()
	for i := 0; i < len(pairs); i += 2 {
		line, fails := strings.CutPrefix(pairs[i], "! ")
		out, err := s.shell("provisionr " + line).CombinedOutput()
		if fails != (err != nil) || !regexp.MustCompile(pairs[i+1]).Match(out) {
			s.Errorf("%s: error %v, want output that matches %s:\n%s", pairs[i], err, pairs[i+1], out)
		}
	}
}

// Safeguard: Nothing is deleted if one of the names does not exist, or if an object is used by one that stays.
func TestTargetsAndDeletion(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addServer("s1")
	s.write("estate.yaml", []byte(estate))
	s.runWithStdin(estate, "apply", "--yes", "--no-wait", "-f", "-")
	s.eventuallyPrints("get machines", `(?is)(booting.*){4}`)

	// All of these arguments select the pool web.
	for _, web := range []string{"web", "pool/web", "pool web", "-l env=test", "web db --selector env=test"} {
		s.expectOutputs("rollout history "+web, `^GENERATION`, "describe "+web, `\bweb\b`, "get machines -o name "+web, `^(machine/web-\d\n){3}$`)
	}
	// Commands accept lists, ranges and KIND/NAME, and explain mistakes. exec, logs and agents fail because no agent is connected, but
	// their errors show which machines were selected.
	s.expectOutputs(
		"get machines 'web-[1-2],db-1' -o name", `^machine/web-1\nmachine/web-2\nmachine/db-1\n$`,
		"get pool/web -o name", `^pool/web\n$`,
		"get VpnPeer -o name", `^vpn-peer/laptop\n$`,
		"get records www.shop.test", `192.0.2.1`,
		"get disks", `there is no disk`,
		"why machine/web-1", `web was created`,
		"why pool/db", `db was created`,
		"wait web-1 --for status.phase=booting", `1 machine`,
		"rollout pause web,db --reason test", `(?s)web.*db`,
		"rollout resume pool/web pool/db", `(?s)web.*db`,
		"rollout status web db", `(?s)^POOL.*db .*web `,
		"events web-1 pool/db --since 1d", `(?s)db-1`,
		"! why web", `cannot run why on 3 machines \(web-\[1-3\]\): it takes one`,
		"! scale web db 2", `on 2 pools \(db,web\): it takes one`,
		"! verify web-1", `did you mean pool/web\?`,
		"! rollout status wbe", `did you mean pool/web\?`,
		"! why wbe-1", `did you mean web-1\?`,
		"! why web-7", `pool web has web-\[1-3\]`,
		"! get machnes", `did you mean machines\?`,
		"! rollout pause ''", `a name is empty`,
		"! rollout pause -l ''", `--selector: it is empty`,
		"! verify -l env=none", `nothing matches`,
		"! exec 'web-[1-2]' db-1 -- uptime", `the agent of machine web-2 is not connected(.*\n)*3 machines`,
		"audit trail --since 1d --method Exec -o json", `^\[\n[^[]*selector=db-1,web-\[1-2\] `,
		"! exec web-1 git checkout -- file", `^provisionr: the agent of machine web-1 is not`,
		"! exec -l env=test -- uptime", `3 machines`,
		"! logs web-1 db-1 nginx", `db-1: `,
		"! agents upgrade web-1,db-1", `-1: failed`,
	)

	// Each of these deletions must be refused, and leave all machines in place.
	s.expectOutputs(
		"! delete machine pool/web", `^delete 3 machines \(web-\[1-3\]\), at once.*\n.*confirmation`,
		"! delete machine web --yes", `that is a pool`,
		"! delete machine all --yes", `cannot do this to all machines`,
		"! delete machine web-1 web-9 --yes", `^provisionr: cannot find machine "web-9"`,
		"! delete pool -l '' --yes", `it is empty`,
		"! delete user -l '' --yes", `it is empty`,
		"! delete pool/db vpn/nowhere --yes", `^provisionr: cannot find vpn "nowhere"`,
		"! delete pool/db network/lab --yes", `pool/web uses it, and would stay; nothing was deleted`,
		"! delete pool/db zone/default --yes", `cannot delete zone/default: cluster/\S+ uses it`,
		"! delete record web-1.shop.test --yes", `no zone declares it`,
		"get machines", `^NAME.*\n(.* (?i:booting) .*\n){4}$`,
	)

	// Machines follow the labels of their pool.
	s.runWithStdin(strings.Replace(estate, "env: test", "env: prod", 1), "apply", "--yes", "--no-wait", "-f", "-")
	s.expectOutputs("get machines -l env=prod -o name", `^(machine/web-\d\n){3}$`, "get machines -l env=test", `there is no machine`)

	s.runWithStdin("value", "secret", "set", "key", "-")
	s.runWithStdin("", "token", "create", "ci")
	s.runWithStdin("", "workflow", "install", "security-updates")
	// Objects are deleted before the objects that they use, and repeating a deletion by manifest is harmless.
	s.expectOutputs(
		"delete secret/key token/ci workflow/security-updates record/www.shop.test --yes", `(?s)record/www.*workflow/security-updates.*secret/key.*token/ci is being`,
		"delete -f estate.yaml --yes", `(?s)^delete vpn-peer laptop.*\ndelete 2 pools \(db,web\), with all machines\n.*! pool web.*`+
			`vpn-peer/laptop is.*pool/db is.*zone/shop is.*network/lab is.*provider/lab is.*user/ann is`,
		"delete -f estate.yaml --yes", `nothing to delete`,
	)
}
