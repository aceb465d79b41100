//go:build machine

package health

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/labtest"
	"github.com/provisionr/provisionr/server/provider/local"
)

const (
	tsigKeyName     = "copy.example"
	tsigSecret      = "c2VjcmV0IHRoYXQgaXMgbG9uZyBlbm91Z2ggZm9yIGEga2V5"
	labZoneManifest = `
apiVersion: provisionr/v1
kind: Zone
metadata: {name: lab}
spec:
  domain: lab.example
  dnssec: presigned
  transfer:
    keys: [{name: copy.example, secret: copy}]
  records:
  - {name: www, addresses: [10.9.0.1, "2001:db8::1"]}
  - {name: web, cname: www}
  - {name: _http._tcp, services: [{port: 80, target: www}]}
`
)

// TestNames checks that three servers serve identical copies of a DNSSEC-signed zone, including its signatures, also after a change, a
// server's restart and a key rollover.
func TestNames(t *testing.T) {
	t.Parallel()
	d := harness.StartServers(t, "", 3)
	d.SetSecret("copy", tsigSecret)
	d.CLI("apply", "--yes", "-f", d.WriteManifest(labZoneManifest))
	first := awaitSameRecords(d, "the signed zone", func(records []string) error {
		for _, want := range []string{"www.lab.example. 30 IN AAAA 2001:db8::1",
			"web.lab.example. 30 IN CNAME www.lab.example.", "RRSIG A 13", "NSEC", "DNSKEY 257 3 13", `CAA 0 issue ";"`} {
			if !slices.ContainsFunc(records, func(r string) bool { return strings.Contains(r, want) }) {
				return fmt.Errorf("no record %q", want)
			}
		}
		return nil
	})
	t.Run("resolvers validate", func(t *testing.T) { checkDNSSEC(t, d) })
	t.Run("whoever has no key gets no copy", func(t *testing.T) {
		if out, _ := digServer(d, 1, "lab.example", "AXFR"); !strings.Contains(out, "Transfer failed") {
			t.Errorf("want a zone transfer without the TSIG key to fail, got: %s", out)
		}
	})
	t.Run("each server says who it is", func(t *testing.T) {
		for n := 1; n <= 3; n++ {
			if out, _ := digServer(d, n, "+nsid", "lab.example", "SOA"); !strings.Contains(out, fmt.Sprintf(`("s%d")`, n)) ||
				!strings.Contains(out, "(good)") {
				t.Errorf("server %d: want its name as the NSID and a good cookie, got: %s", n, out)
			}
		}
	})
	t.Run("a change reaches all copies", func(t *testing.T) {
		d.CLI("apply", "--yes", "-f", d.WriteManifest(strings.Replace(labZoneManifest, "10.9.0.1", "10.9.0.7", 1)))
		awaitSameRecords(d, "the changed zone", func(records []string) error {
			if slices.ContainsFunc(records, func(r string) bool { return strings.Contains(r, "10.9.0.1") }) {
				return fmt.Errorf("the old address is there")
			}
			return nil
		})
	})
	t.Run("a server that comes back signs as the others", func(t *testing.T) {
		d.KillServer(2)
		awaitSameRecords(d, "after the restart", nil)
	})
	t.Run("another key", func(t *testing.T) {
		before := d.CLI("dns", "ds", "lab.example")
		d.CLI("dns", "roll", "lab.example")
		awaitSameRecords(d, "two keys", func(records []string) error {
			if n := len(slices.DeleteFunc(slices.Clone(records), func(r string) bool { return !strings.Contains(r, " DNSKEY 257 ") })); n != 2 {
				return fmt.Errorf("%d keys", n)
			}
			return nil
		})
		if after := d.CLI("dns", "ds", "lab.example"); !strings.Contains(after, strings.TrimSpace(before)) || after == before {
			t.Errorf("want the old DS record and a new one; before: %s\nand after: %s", before, after)
		}
		checkDNSSEC(t, d)
	})
	if soaSerial(first) == 0 {
		t.Error("the zone has no SOA serial")
	}
}

// awaitSameRecords waits until a zone transfer from each server gives the same records, and returns them. If validate is not nil, the
// records must also pass it. The SOA serial must never decrease meanwhile.
func awaitSameRecords(d *harness.Cluster, what string, validate func(records []string) error) (records []string) {
	d.T.Helper()
	lastSerial := uint32(0)
	d.Eventually(what, 30*time.Second, func() error {
		copies := make([][]string, 3)
		for n := range copies {
			out, err := digServer(d, n+1, "-y", "hmac-sha256:"+tsigKeyName+":"+tsigSecret, "+noall", "+answer", "+onesoa", "lab.example", "AXFR")
			if err != nil {
				return err
			}
			for line := range strings.Lines(out) {
				if fields := strings.Fields(line); len(fields) > 4 {
					copies[n] = append(copies[n], strings.Join(fields, " "))
				}
			}
			slices.Sort(copies[n])
		}
		if records = copies[0]; len(records) == 0 {
			return fmt.Errorf("server 1 has no records")
		}
		for n, other := range copies {
			if !slices.Equal(records, other) {
				return fmt.Errorf("server %d has other records than server 1:\n%s\n%s", n+1, strings.Join(other, "\n"), strings.Join(records, "\n"))
			}
		}
		if now := soaSerial(records); int32(now-lastSerial) < 0 {
			d.T.Errorf("%s: the serial went back to %d from %d", what, now, lastSerial)
		} else {
			lastSerial = now
		}
		if validate == nil {
			return nil
		}
		return validate(records)
	})
	return records
}

// soaSerial returns the serial of the SOA among the records, or 0 if there is none.
func soaSerial(records []string) uint32 {
	for _, r := range records {
		if fields := strings.Fields(r); len(fields) > 6 && fields[3] == "SOA" {
			n, err := strconv.ParseUint(fields[6], 10, 32)
			if err == nil {
				return uint32(n)
			}
		}
	}
	return 0
}

// checkDNSSEC checks that delv validates both positive and negative answers, with the output of `dns ds` as its only trust anchor.
func checkDNSSEC(t *testing.T, d *harness.Cluster) {
	t.Helper()
	var anchors strings.Builder
	for line := range strings.Lines(d.CLI("dns", "ds", "lab.example")) {
		fields := strings.Fields(line)
		if at := slices.Index(fields, "DS"); at > 0 {
			fmt.Fprintf(&anchors, "%q static-ds %s %s %s %q;\n", "lab.example", fields[at+1], fields[at+2], fields[at+3], strings.Join(fields[at+4:], ""))
		}
	}
	path := d.WriteFile("anchors", "trust-anchors {\n"+anchors.String()+"};\n")
	for _, question := range [][2]string{{"www.lab.example", "A"}, {"web.lab.example", "AAAA"},
		{"www.lab.example", "TXT"}, {"none.lab.example", "A"}, {"_tcp.lab.example", "A"}} {
		out, err := exec.CommandContext(t.Context(), "delv", "-a", path, "+root=lab.example", "@127.0.0.1",
			"-p", strconv.Itoa(d.DNSPort(3)), question[0], question[1]).CombinedOutput()
		if text := string(out); !strings.Contains(text, "fully validated") || strings.Contains(text, "unsigned") {
			t.Errorf("%s is not validated: %v: %s", question, err, text)
		}
	}
}

// digServer runs dig against the nth server.
func digServer(d *harness.Cluster, n int, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(d.T.Context(), 10*time.Second)
	defer cancel()
	all := append([]string{"+tries=1", "+time=3", "-p", strconv.Itoa(d.DNSPort(n)), "@127.0.0.1"}, args...)
	out, err := exec.CommandContext(ctx, "dig", all...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("dig: %w: %s", err, out)
	}
	return string(out), err
}

const (
	resolvingPool = `{apiVersion: provisionr/v1, kind: Pool, metadata: {name: app}, spec: {size: 1, os: {distribution: debian, release: "12"}}}`

	// customNamesScript makes the test's DNS server (SUBNET.253) the machine's upstream, and adds an alias to /etc/hosts. It also adds
	// two units that resolve a name at boot and do not retry.
	customNamesScript = `
for file in /run/systemd/network/*.network /etc/systemd/network/*.network; do
	[ -e "$file" ] || continue
	mkdir -p /etc/systemd/network/${file##*/}.d
	printf '[Network]\nDNS=\nDNS=SUBNET.253\n' >/etc/systemd/network/${file##*/}.d/lab.conf
done
networkctl reload
until [ "$(cat /var/lib/provisionr-agent/upstreams)" = SUBNET.253 ]; do sleep 0.1; done
echo "$(hostname -i) shop.example $(hostname)" >>/etc/hosts
unit() {
	printf '%s\n' [Unit] Wants=$3 After=$3 [Service] Type=oneshot RemainAfterExit=yes "ExecStart=getent hosts $2" >/etc/systemd/system/$1.service
	systemctl add-wants multi-user.target $1.service
}
unit inside app.provisionr.internal basic.target
unit outside www.site.example network-online.target`

	// plainResolver replaces systemd-resolved with a plain resolv.conf, and waits until the agent has added its own resolver there.
	plainResolver = `
systemctl disable --now systemd-resolved
echo nameserver SUBNET.253 >/etc/resolv.new
mv /etc/resolv.new /etc/resolv.conf
until grep -q 127.0.0.62 /etc/resolv.conf; do sleep 0.1; done`

	// lookUpAll resolves each kind of name. Its timeout is shorter than the resolver's retry interval, so the first query must succeed.
	lookUpAll = `
if systemctl -q is-active systemd-resolved; then resolvectl flush-caches; fi
for name in app.provisionr.internal www.site.example SUBNET.200 shop.example; do timeout 4 getent hosts $name; done`

	bootedWithNames = `
test ! -e /run/before
test "$(systemctl is-system-running --wait)" = running
for unit in inside outside ssh; do systemctl is-active $unit; done
test -z "$(journalctl -b | grep 'ordering cycle')"`
)

// TestNamesWithoutTheAgent checks that a launched machine resolves names while its agent is hung or stopped, and when it boots without one.
func TestNamesWithoutTheAgent(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "--yes", "-f", d.WriteManifest(resolvingPool))
	bridge := strings.Fields(harness.RunOnHost(t, "ip", "-o", "addr", "show", "to", d.Subnet.Gateway()+"/32"))[1]
	site := labtest.Start(t, d.Subnet, labtest.ThisHost, bridge)
	site.AddRecord("www.site.example. A 192.0.2.80")
	site.AddRecord(zone.ReverseName(netip.MustParseAddr(d.Subnet.Address(200))) + " PTR printer.site.example.")
	id := d.MachinesBySlot("app")["app-1"].Metadata.Name
	try := func(script string) error {
		pid := harness.FindInitPID(id)
		if pid == 0 {
			return fmt.Errorf("machine %s is down", id)
		}
		out, err := exec.Command("nsenter", local.NsenterArgs(pid, "timeout", "60", "sh", "-euxc", d.Subnet.Fill(script))...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w:\n%s", err, out)
		}
		return nil
	}
	run := func(script string) {
		t.Helper()
		if err := try(script); err != nil {
			t.Fatal(err)
		}
	}
	for _, setUp := range []string{customNamesScript, plainResolver} {
		run(setUp + lookUpAll)
		run("kill -STOP $(systemctl show -P MainPID provisionr-agent)" + lookUpAll)
		run("systemctl disable --now provisionr-agent provisionr-bootstrap" + lookUpAll)
		oldInit := harness.FindInitPID(id)
		_ = try("touch /run/before; systemctl reboot") // The reboot may end the shell.
		d.Eventually("the machine has booted with names", 2*time.Minute, func() error {
			if harness.FindInitPID(id) == oldInit {
				return fmt.Errorf("machine %s is still shutting down", id)
			}
			return try(bootedWithNames)
		})
		run(lookUpAll)
		run("systemctl enable --now provisionr-agent")
		d.Eventually("the machine is proven again", time.Minute, func() error {
			_, err := d.TryCLI("verify", "app")
			return err
		})
	}
}
