//go:build machine

package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/labtest"
	"github.com/provisionr/provisionr/e2e/support/porttest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
)

// metal is a pool of machines that a person brings, in a network that this cluster knows by name only.
const metal = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: metal}
spec: {static: {}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: rack}
spec:
  provider: metal
  cidr: SUBNET.0/24
  gateway: SUBNET.1
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 1
  provider: metal
  network: rack
  os: {distribution: debian, release: "12"}
  packages: [{name: tree}]
  files:
    - {path: /etc/motd, template: "{{ .Machine.FQDN }}\n"}
`

// bare is a machine that no cluster of ours has launched: a system container of a provider without a server.
type bare struct {
	p       *local.Provider
	id      string
	subnet  porttest.Subnet
	address string
	request *provisionrv1.LaunchRequest
	lab     *labtest.Lab
}

func newBare(t *testing.T, id string) *bare {
	t.Helper()
	b := prepareBare(t, "t-bare", id)
	b.boot(t, "#cloud-config\nlocale: false\n")
	return b
}

// prepareBare creates the network and the lab of a machine that is not booted yet. Parallel tests need different owners.
func prepareBare(t *testing.T, owner, id string) *bare {
	t.Helper()
	subnet := porttest.ReserveSubnet(t)
	cidr, gateway, address := subnet.CIDR(), subnet.Gateway(), subnet.Address(20)
	dir, err := os.MkdirTemp("/var/tmp", "provisionr-bare-")
	if err != nil {
		t.Fatal(err)
	}
	p, err := local.New(local.Config{ClusterID: owner, DataDir: filepath.Join(dir, "local"), Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Cleanup(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	_, err = p.EnsureNetwork(t.Context(), &provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "rack"}, Spec: &provisionrv1.NetworkSpec{Cidr: cidr, Provider: "local", Gateway: gateway, Managed: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	// The provider is never run, so the gateway has neither its package proxy nor its time server.
	lab := labtest.Start(t, subnet, labtest.ThisHost, p.Networks.Bridge("rack"))
	return &bare{p: p, id: id, subnet: subnet, address: address, lab: lab, request: &provisionrv1.LaunchRequest{
		MachineId: id, ClusterId: owner, ClusterName: "bare", Attempt: 1, Pool: "old", Slot: "old-1", Fqdn: "old-1.example.internal",
		Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Network: "rack", Address: address, PrefixLength: 24,
		Gateway: gateway, DnsServers: []string{labtest.Address(subnet)},
	}}
}

// fillAddresses replaces the manual's example addresses with those of the machine's network.
func (b *bare) fillAddresses(t *testing.T, manifest string) string {
	t.Helper()
	return doctest.Fill(t, manifest, "192.0.2.", string(b.subnet)+".")
}

func (b *bare) boot(t *testing.T, userData string) {
	t.Helper()
	if _, err := b.p.Launch(t.Context(), provider.LaunchRequest{UserData: []byte(userData), Request: b.request}); err != nil {
		t.Fatal(err)
	}
}

func (b *bare) awaitBoot(t *testing.T, d *dev) {
	// systemctl does not wait for systemd's socket to appear.
	d.eventually("the machine has booted", time.Minute, func() error {
		if out, _ := b.sh(t, "systemctl is-system-running --wait"); out != "running" {
			return fmt.Errorf("it is %s", out)
		}
		return nil
	})
}

// sh runs a line in the machine.
func (b *bare) sh(t *testing.T, line string) (string, error) {
	t.Helper()
	out, err := b.p.Enter(t.Context(), b.id, "sh", "-c", line)
	return strings.TrimSpace(string(out)), err
}

func (b *bare) must(t *testing.T, line string) string {
	t.Helper()
	out, err := b.sh(t, line)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

const (
	installedAgent = "/usr/local/lib/provisionr/provisionr-agent"
	findAgentFiles = "find /etc/ssh /etc/chrony /etc/systemd/resolved.conf.d /usr/local/lib /var/lib/provisionr* /etc/provisionr -name '*provisionr*' 2>/dev/null || true"
)

// TestStatic: a machine that exists joins by the line that is printed, is proven as any other, and is let go.
func TestStatic(t *testing.T) {
	t.Parallel()
	b := newBare(t, "m-bareaaaaaaaaaaaa")
	d := startDev(t, "--no-local", "--network-host", "rack="+b.subnet.Gateway())
	b.awaitBoot(t, d)
	name := b.must(t, "hostname")
	b.must(t, "echo Port 2222 >/etc/ssh/sshd_config.d/own.conf && systemctl restart ssh")
	d.pv("apply", "-f", d.manifest(b.subnet.Fill(metal)+"  users: [{name: ops, admin: true}]\n"), "--yes", "--no-wait")
	var line string
	d.eventually("the slot waits for its machine", time.Minute, func() (err error) {
		line, err = d.try(doctest.Args(t, "reference/providers/static.md: machine adopt", "192.0.2.11", b.address)...)
		return err
	})
	if strings.Count(line, "\n") != 1 || len(line) > 300 || !strings.Contains(line, fmt.Sprintf("https://%s:%d/boot/v1/adopt/", b.subnet.Gateway(), d.port)) {
		t.Errorf("the line is %q", line)
	}
	if out, err := b.sh(t, strings.Replace(line, "sha256//", "sha256//AAAA", 1)); err == nil || !strings.Contains(out, "curl") {
		t.Errorf("a server with another key was trusted: %s", out)
	}
	const withoutSudo = "sudo() { return 127; }; "
	out, err := b.sh(t, withoutSudo+line)
	if err != nil || !strings.Contains(out, "this machine joins as db-1.") || strings.Contains(out, "does not have address") {
		t.Fatalf("%v\n%s\n%s", err, line, out)
	}
	d.waitReady("db", 1)
	d.proven("db")
	if got := d.pv("exec", "db-1", "--", "cat", "/etc/motd"); !strings.Contains(got, "db-1.provisionr.internal") {
		t.Errorf("its motd is %q", got)
	}
	if out := d.pv("audit", "cloud", "metal"); !strings.Contains(out, "1 matched, 0 expected, 0 missing, 0 orphans") {
		t.Errorf("the ledger is\n%s", out)
	}
	t.Run("the lab routes nothing from the machine", func(t *testing.T) {
		if output(t, "cat", "/proc/sys/net/ipv4/conf/"+b.p.Networks.Bridge("rack")+"/forwarding") != "0" {
			t.Error("the host forwards packets from the machine's bridge")
		}
	})
	t.Run("sshd stays reachable on its own port", func(t *testing.T) {
		d.in(t).says(" 2222", "ssh", "ops@db-1", "--", "echo $SSH_CONNECTION")
	})
	t.Run("the line works once", func(t *testing.T) {
		if out, err := b.sh(t, line); err == nil || !strings.Contains(out, "has joined already") {
			t.Errorf("run again: %s", out)
		}
		if _, err := d.try("machine", "adopt", "db-1"); err == nil || !strings.Contains(err.Error(), "has joined already") {
			t.Errorf("adopted twice: %v", err)
		}
	})
	t.Run("a machine that is let go runs on", func(t *testing.T) {
		for _, command := range []string{"delete pool db", "delete machine db-1", "machine remove db-1", "machine replace db-1"} {
			out, err := d.try(strings.Fields(command)...)
			if out = fmt.Sprint(out, err); !strings.Contains(out, "keeps running") || strings.Contains(out, "kept disks") {
				t.Errorf("%s: %s", command, out)
			}
		}
		d.pv("delete", "pool", "db", "--yes", "--wait")
		if out, err := b.sh(t, "systemctl is-active systemd-logind"); err != nil {
			t.Errorf("it is %s: %v", out, err)
		}
		d.eventually("its agent is refused", time.Minute, func() error {
			out, err := b.sh(t, "journalctl -u provisionr-agent --no-pager -n 50")
			if err == nil && !strings.Contains(out, "is being deleted") {
				err = fmt.Errorf("its journal says %s", out)
			}
			return err
		})
	})
	t.Run("it leaves without a server", func(t *testing.T) {
		b.must(t, installedAgent+" leave --yes")
		if got := b.must(t, "hostname; nft list tables; "+findAgentFiles); got != name {
			t.Errorf("want only its name %s, got\n%s", name, got)
		}
	})
	t.Run("the example", func(t *testing.T) {
		network, own := "192.0.2.", string(b.subnet)+"."
		example := d.manifest(b.fillAddresses(t, string(read(t, filepath.Join(repo, "examples/static.yaml")))))
		d.script(t, doctest.Line(t, "reference/providers/static.md: apply", "examples/static.yaml", example))
		d.awaitOutput("curl", doctest.Args(t, "reference/providers/static.md: machine adopt", network, own)...)
		d.script(t, doctest.Line(t, "how-to/tools/ssh-and-ansible.md: machine userdata", network, own)+" && grep -q '#cloud-config' user-data")
	})
}
