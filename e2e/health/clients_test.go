//go:build machine

package health

//test:run release

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/e2e/harness"
)

const (
	// Only another pool may reach port 81, and no machine or server port 82.
	servingPools = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  services:
    - {name: db.socket, content: "[Socket]\nListenStream=81\nListenStream=82\nAccept=yes\n"}
    - {name: db@, content: "[Service]\nExecStart=touch /run/was-called\n"}
  firewall:
    rules:
      - {name: web, ports: ["81"], from: ["pool:web"]}
      - {name: office, ports: ["82"], from: [192.0.2.0/24]}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: web}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  packages: [nginx-light, ufw]
  services: [nginx]
  endpoints: [{service: http, port: 80}]
  checks: [{name: web, tcp: 80}]
  firewall:
    rules: [{name: http, ports: ["80"], from: [any]}]
`
	enableUfw = `  commands:
    - name: ufw
      run: ufw allow OpenSSH && ufw --force enable
      test: "ufw status | grep -q 'Status: active'"
`
)

// TestAsAClient checks that ports and name servers are proven only if they work for those who use them.
func TestAsAClient(t *testing.T) {
	t.Parallel()
	cluster, nameServer := harness.StartCluster(t), harness.AddHostAddress(t)
	cluster.ApplyAndWait(servingPools)
	run := func(name string, test func(d *harness.Cluster)) {
		t.Run(name, func(t *testing.T) { test(cluster.ForTest(t)) })
	}
	run("a port that nobody may try is not proven", func(d *harness.Cluster) {
		awaitVerify(d, "db", 0, `n/a peer.ports: ports 22, 81: reached; port 82: the rules admit no machine or server`)
		d.CLI(harness.ShellArgs("db-1", "test ! -e /run/was-called")...)
	})
	run("a port that is rejected by hand", func(d *harness.Cluster) {
		d.CLI(harness.ShellArgs("db-1", "nft 'table inet mine { chain in { type filter hook input priority 5; tcp dport 81 reject; }; }'")...)
		awaitVerify(d, "db", 1, `port 81: the machine rejects the connections of web-\d.*likely cause: table inet mine`)
		d.CLI(harness.ShellArgs("db-1", "nft delete table inet mine")...)
		d.WaitProven("db")
	})
	run("a witness's own filter is not held against the machine", func(d *harness.Cluster) {
		for _, rule := range []string{"output priority 5; tcp dport 81 drop", "input priority 5; tcp sport 81 drop"} {
			d.CLI("exec", "pool/web", "--", "nft", "table inet mine; delete table inet mine; table inet mine { chain c { type filter hook "+rule+"; }; }")
			awaitVerify(d, "db", 0, `port 81: the packets of web-.* are lost outside this machine`)
		}
		d.CLI("exec", "pool/web", "--", "nft", "delete table inet mine")
	})
	run("name servers and domains", func(d *harness.Cluster) {
		dead := d.Subnet.Address(250)
		serveDomain(d.T, nameServer+":53", "elsewhere.test.")
		corp := serveDomain(d.T, nameServer+":0", "corp.test.")
		configure := func(settings string) {
			const dropIn = "/etc/systemd/resolved.conf.d/site.conf"
			d.CLI(harness.ShellArgs("db-1", fmt.Sprintf("printf '[Resolve]\n%s\n' >%s; systemctl restart systemd-resolved", settings, dropIn))...)
		}
		configure("DNS=" + nameServer + " " + dead)
		awaitVerify(d, "db", 1, "no answer from the name server "+dead)
		d.WaitReady("db", 1)
		configure("DNS=" + nameServer + " " + corp + "\nDomains=~corp.test")
		awaitVerify(d, "db", 1, "knows the domain corp.test, but the queries of programs do not reach it")
		d.WaitReady("db", 1)
		configure("")
		d.WaitProven("db")
	})
	run("ufw halts the rollout at the first machine", func(d *harness.Cluster) {
		d.ExpectApplyFails(servingPools+enableUfw, "port 80: the machine drops the connections of web-", "chains of ufw")
		if out := d.CLI("exec", "pool/web", "--", "ufw", "status"); strings.Count(out, "Status: inactive") != 1 {
			d.T.Errorf("want ufw on one machine, got:\n%s", out)
		}
		d.ExpectOutput("port 80: the machine drops", "status", "--full")
		d.CLI("exec", "pool/web", "--", "ufw", "allow", "80/tcp")
		d.WaitReady("web", 2)
	})
}

// awaitVerify waits until `verify` has an exit code, and prints what matches a pattern.
func awaitVerify(d *harness.Cluster, pool string, wantCode int, pattern string) {
	d.T.Helper()
	d.Eventually("verify says "+pattern, time.Minute, func() error {
		code, out := d.CLIExitCode("verify", pool)
		if code != wantCode || !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(out), " ")) {
			return errors.New(out)
		}
		return nil
	})
}

// serveDomain runs a name server for which only one domain exists, and returns its address.
func serveDomain(t testing.TB, address, domain string) string {
	conn, err := net.ListenPacket("udp4", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		if name := query.Question[0].Name; name != "." && !dns.IsSubDomain(domain, name) {
			reply.Rcode = dns.RcodeNameError
		}
		_ = w.WriteMsg(reply) // A client that gets no response retries.
	}))
	return conn.LocalAddr().String()
}
