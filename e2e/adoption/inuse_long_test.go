//go:build machine

package adoption

//test:run long

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// existingServer is a test case that describes a server before its adoption. Its shell scripts can call the functions of
// testdata/adopt/inuse.sh.
type existingServer struct {
	name string
	// setUp is a script that installs the server's software, and service is the name of that software's systemd unit.
	setUp, service string
	// request runs on the client, and must print answer at every stage.
	request, answer string
	// spec replaces the software and ports in the manual's pool.
	spec string
	// conflict, if set, is the CLI's description of a problem that prevents this server from being proven. remedy is a script that
	// fixes the problem as the CLI advises.
	conflict, remedy string
	// These optional callbacks run checks that are specific to this server.
	whileAuditing, whileEnforced, afterLeaving func(*officeNetwork)
}

// TestServersInUse adopts working servers with different set-ups, and checks that a client is served at every stage: in audit mode (the
// agent only reports differences), after enforcement (the agent applies the manifest), after a reboot, and after the server has left
// the pool. The fixture, officeNetwork, is in inuse_office_long_test.go.
func TestServersInUse(t *testing.T) {
	t.Parallel()
	manualManifest := doctest.Manifest(t, adoptionPage)
	packagesOffset := strings.Index(manualManifest, "  packages:")
	for n, c := range []existingServer{
		{
			name:    "nginx proxies to a name",
			setUp:   "use_plain_resolv_conf; install_proxy_to client.example.com:8000",
			service: "nginx",
			request: "curl -fsS http://$SERVER/",
			answer:  "from the backend",
			spec:    `  firewall: {rules: [{name: web, ports: ["80"], from: [network]}]}`,
			whileEnforced: func(o *officeNetwork) {
				o.onServer("systemctl stop provisionr-agent")
				o.expectService("with the agent stopped")
				o.onServer("systemctl start provisionr-agent; echo search example.com >>/etc/resolv.conf")
			},
			afterLeaving: func(o *officeNetwork) { o.onServer("getent hosts client") },
		},
		{
			name: "PostgreSQL admits by reverse DNS",
			setUp: `install_packages postgresql
				pg_conftool set listen_addresses '*'
				echo host all postgres client.example.com trust >>/etc/postgresql/15/main/pg_hba.conf`,
			service: "postgresql@15-main",
			request: `command -v psql >/dev/null || install_packages postgresql-client
				psql -h $SERVER -U postgres -Atc "select 'admitted'"`,
			answer: "admitted",
			spec:   manualManifest[packagesOffset:],
		},
		{
			name: "alias in hosts with resolved and timesyncd",
			setUp: `install_packages --purge systemd-timesyncd
				echo $SERVER orders >>/etc/hosts
				install_proxy_to orders:8000
				echo 'server { listen orders:8000; return 200 "from the alias"; }' >/etc/nginx/conf.d/orders.conf`,
			service: "nginx",
			request: "curl -fsS http://$SERVER/",
			answer:  "from the alias",
			spec:    `  firewall: {rules: [{name: web, ports: ["80", "8000"], from: [network]}]}`,
			whileEnforced: func(o *officeNetwork) {
				o.onServer("test -e /usr/sbin/chronyd") // Otherwise leaving has no chrony to remove.
				o.onServer("echo $SERVER invoices >>/etc/hosts")
			},
			afterLeaving: func(o *officeNetwork) { o.onServer("getent hosts invoices") },
		},
		{
			name: "sshd on 2222 without sudo",
			setUp: `SUDO_FORCE_REMOVE=yes dpkg --purge sudo
				echo Port 2222 >>/etc/ssh/sshd_config
				useradd -m bob
				curl -fsS --create-dirs -o ~bob/.ssh/authorized_keys http://$CLIENT:8000/id_ed25519.pub
				chown -R bob ~bob`,
			service: "ssh",
			request: "ssh -o BatchMode=yes -o StrictHostKeyChecking=accept-new -o LogLevel=error -p 2222 bob@$SERVER whoami",
			answer:  "bob",
		},
		{
			name:    "dnsmasq on all addresses",
			setUp:   "use_plain_resolv_conf; install_packages dnsmasq; echo host-record=printer.lan,192.0.2.9 >/etc/dnsmasq.d/printer",
			service: "dnsmasq",
			// dnsmasq knows the first name and forwards the second.
			request: "dig +short @$SERVER printer.lan www.example.com",
			answer:  "192.0.2.9\n192.0.2.80",
			spec: `
  firewall:
    rules:
      - {name: dns, ports: ["53"], protocol: udp, from: [network]}
      - {name: dns-tcp, ports: ["53"], from: [network]}`,
			conflict: "dnsmasq.service listens on port 53",
			remedy:   "echo bind-interfaces >/etc/dnsmasq.d/bind; restart dnsmasq",
			whileAuditing: func(o *officeNetwork) {
				o.onServer("systemctl stop dnsmasq; restart provisionr-agent") // The agent opens its ports when it starts.
				o.awaitAgent()
				o.onServer("restart dnsmasq")
			},
			afterLeaving: func(o *officeNetwork) { o.onServer("rm /etc/dnsmasq.d/bind; restart dnsmasq") },
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := newOfficeNetwork(t, fmt.Sprintf("t-inuse%c", 'a'+n), c)
			timeDaemon := o.onServer("show_time_daemon")
			o.expectService("before the adoption")

			o.adoptInAuditMode(manualManifest[:packagesOffset] + c.spec)
			o.runOptional(c.whileAuditing)
			o.expectService("in audit mode")

			o.cluster.CLI(append(o.manualArgs("machine enforce"), "--yes")...)
			if c.conflict != "" {
				o.expectServiceDespiteConflict()
				o.onServer(c.remedy)
			}
			o.cluster.CLI(o.manualArgs("wait")...)
			o.cluster.CLI(o.manualArgs("verify db")...)
			o.expectService("enforced")
			o.runOptional(c.whileEnforced)

			o.reboot()
			o.expectService("after a reboot")
			o.awaitAgent()
			o.cluster.WaitProven("db")
			o.cluster.CLI(o.manualArgs("wait")...)

			o.leave()
			o.expectService("after leaving")
			if now := o.onServer("show_time_daemon"); now != timeDaemon {
				t.Errorf("after leaving, the time daemon is\n%s\nwant\n%s", now, timeDaemon)
			}
			o.runOptional(c.afterLeaving)

			o.reboot()
			o.expectService("after leaving and a reboot")
		})
	}
}
