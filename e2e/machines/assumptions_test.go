//go:build machine

package machines

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// fullPoolFormat is a pool with every assumption that works in a container. Its arguments are the gateway, the SHA-256 sums of the apt
// key, a program and an archive, the pool's mode, the NTP server, and Debian's mirror.
const fullPoolFormat = `
apiVersion: provisionr/v1
kind: Vpn
metadata: {name: mesh}
spec: {cidr: 10.98.0.0/24}
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: full}
spec:
  size: 2
  mode: %[5]s
  os: {distribution: debian, release: "12"}
  roles: [worker]
  variables: {ports: [80, 443]}
  verify: {profiles: [hadoop]}
  repositories:
    - {name: further, uris: [%[7]q], suites: [bookworm], components: [contrib],
       signedByUrl: "http://%[1]s:8099/archive.gpg", signedBySha256: %[2]s}
  packages: [{name: tree, hold: true}, {name: telnet, absent: true}]
  downloads:
    - {path: /usr/local/bin/hello, urls: ["http://%[1]s:8099/none", "http://%[1]s:8099/hello"], sha256: %[3]s}
    - {path: /opt/app, urls: ["http://%[1]s:8099/app.tar.gz"], sha256: %[4]s, extract: true, strip: 1}
    - {path: /opt/app.tar, urls: ["http://%[1]s:8099/app.tar.gz"], sha256: %[4]s, decompress: true, group: "4242"}
  groups: [{name: crew, gid: 4321}]
  users:
    - {name: ops, admin: true}
    - {name: ada, groups: [crew], sudo: [/usr/bin/id], sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ0pZYmTbCSgtq6VGvFgYX5Ovv1dH4NfmtmxvHCaW6nX ada@example"]}
    - {name: www-data, groups: [crew]}
  files:
    - {path: /etc/full, directory: true, mode: "0750"}
    - {path: /etc/full/content, content: "as desired\n"}
    - {path: /etc/full/template, template: "{{ .Machine.FQDN }} of {{ len .Pool.Members }}\n"}
    - {path: /etc/full/link, link: content}
    - {path: /etc/full/secret, secret: token}
    - path: /etc/full/values
      template: |
        {{ join .Vars.ports "," }} {{ .Vars.gone | default 1 | add (min .Machine.CPUs .Machine.MemoryMiB 1) }} {{ .Machine.Interface }}
    - {path: /etc/full/none, absent: true}
    - {path: /etc/full/validated, content: "accepted\n", validate: "grep -q accepted %%s; touch /var/log/validated"}
    - {path: /etc/login.defs, line: UMASK 027, match: ^UMASK}
    - {path: /etc/issue.net, content: "seeded\n", ifMissing: true}
  ssh: {port: 2222, settings: {MaxAuthTries: "3"}}
  sysctl: {net.core.somaxconn: "2048"}
  certificates: [{path: /etc/full-tls, owner: www-data}]
  timezone: Europe/Berlin
  locale: C.UTF-8
  # This pool tests every field, so it has both kinds of time source. Only the server answers.
  ntp: {servers: ["%[6]s"], pools: [pool.invalid]}
  networking:
    addresses: [192.0.2.7/32]
    routes: [{to: 198.51.100.0/24, via: "%[1]s"}]
  vpn: {name: mesh}
  services:
    - {name: full, restartOn: [/etc/full/content], content: "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"}
    - {name: full-second, content: "[Unit]\nAfter=full-first.service\n[Service]\nExecStartPre=/bin/cp /run/full-first /run/full-second\nExecStart=/bin/sleep infinity\n"}
    - name: full-first
      render: true
      reloadOn: [/etc/full/link]
      confirm: test -e /run/full-reloaded
      content: "[Service]\nExecStartPre=/bin/sh -c 'echo {{ .Machine.Name }} >/run/full-first'\nExecStart=/bin/sleep infinity\nExecReload=/bin/touch /run/full-reloaded\n"
    - {name: full-off, state: stopped, masked: true}
    - {name: work@1}
    - {name: work@, content: "[Service]\nExecStart=/bin/sleep 1000%%i\n[Install]\nWantedBy=multi-user.target\n"}
    - {name: full-talk, content: "[Unit]\nRequires=full-later.service\n[Service]\nExecStart=/bin/sleep infinity\n"}
    - {name: full-talk.socket, content: "[Socket]\nListenStream=/run/full-talk\n[Install]\nWantedBy=sockets.target\n"}
    - {name: full-later, content: "[Service]\nExecStart=/bin/sleep infinity\n"}
    - {name: once, content: "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo >>/var/log/once'\n[Install]\nWantedBy=multi-user.target\n"}
  commands:
    - {name: made, user: ada, creates: /home/ada/made, run: 'echo $(id -Gn) $HOME ${#T} >~/made', render: true, environment: {T: '{{ secret "token" }}'}}
    - {name: seed, after: [full], test: test -s /var/log/seeded, run: systemctl is-active full >>/var/log/seeded}
  timers:
    - {name: tidy, schedule: "0 0 29 2 *", user: ada, run: 'echo $USER ${#T} "$ODD" >/var/tmp/tidied', render: true,
       environment: {T: '{{ secret "token" }}', ODD: '100%% "$a"'}}
  firewall:
    rules:
      - {name: web, ports: ["8080"], from: ["role:worker"]}
      - {name: never, ports: ["9999"], from: [any], drop: true}
      - {name: inside, ports: ["8081"], from: [vpn]}
      - {name: keepalived, protocol: vrrp, from: [self]}
      - {name: stranger, protocol: any, from: [203.0.113.0/24], drop: true}
    egress:
      - {name: web, ports: ["80", "443", "8080", "8099"], to: [any]}
`

// TestAssumptions tests every assumption that works in a container. An assumption is something that the manifest requires of each
// machine, such as a package, file or service.
func TestAssumptions(t *testing.T) {
	t.Parallel()
	testAssumptions(t, harness.StartCluster(t))
}

// machineSource is all that differs between testing the assumptions on launched machines and on adopted ones.
type machineSource struct {
	gateway, timeServer string
	// placement contains the lines of the pool's spec that name its provider and network, unless these are the defaults.
	placement string
	// populate returns when a new pool has all its machines, and they are ready.
	populate func(pool string, size int)
}

// testAssumptions tests the assumptions on machines that the cluster launches.
func testAssumptions(t *testing.T, d *harness.Cluster) {
	testAssumptionsOn(t, d, machineSource{gateway: d.Subnet.Gateway(), timeServer: d.Subnet.Gateway(), populate: d.WaitReady})
}

// testAssumptionsOn creates a pool with every assumption. It checks that they are proven and in effect, that drift is repaired, and
// that they are undone when they are removed from the manifest.
func testAssumptionsOn(t *testing.T, d *harness.Cluster, source machineSource) {
	sums := harness.ServeDownloads(t, source.gateway)
	value := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(value, []byte(harness.SecretValue), 0o600); err != nil {
		t.Fatal(err)
	}
	d.CLI("secret", "set", "token", "--from-file", value)
	apply := func(mode string) {
		t.Helper()
		pool := fmt.Sprintf(fullPoolFormat, source.gateway, sums["archive.gpg"], sums["hello"], sums["app.tar.gz"], mode, source.timeServer,
			harness.DebianMirror(t))
		d.CLI("apply", "-f", d.WriteManifest(pool+source.placement), "--yes", "--no-wait")
	}
	apply("enforce")
	source.populate("full", 2)

	t.Run("every assumption is proven", func(t *testing.T) { checkProofColumns(t, d) })
	t.Run("by the way that people take", func(t *testing.T) { checkFullPoolInUse(t, d) })
	t.Run("commands and timers", func(t *testing.T) { checkCommandsAndTimer(t, d) })
	t.Run("parts of files", func(t *testing.T) { checkFiles(t, d) })
	t.Run("certificates", func(t *testing.T) { checkCertificates(t, d) })
	t.Run("drift", func(t *testing.T) { checkFullPoolDrift(t, d) })
	t.Run("audit", func(t *testing.T) {
		apply("audit")
		d.WaitReady("full", 2)
		before := d.CountEvents("full-1", "file//etc/full/content")
		d.CLI("exec", "full-1", "--", "sh", "-c", "echo spoiled >/etc/full/content")
		d.Eventually("an event reports the difference", 3*time.Minute, func() error {
			if now := d.CountEvents("full-1", "file//etc/full/content"); now <= before {
				return fmt.Errorf("%d events, %d before", now, before)
			}
			return nil
		})
		if got := d.CLI("exec", "full-1", "--", "cat", "/etc/full/content"); got != "spoiled\n" {
			t.Errorf("audit mode changed the file: %q", got)
		}
		out, err := d.TryCLI("verify", "full")
		if err == nil || !strings.Contains(out, "FAIL full-1 files") || !strings.Contains(out, "audit mode") {
			t.Errorf("verify in audit mode: want the proof of files to fail, got %v\n%s", err, out)
		}
		apply("enforce")
		d.Eventually("the file is repaired in enforce mode", 3*time.Minute, func() error {
			got, err := d.TryCLI("exec", "full-1", "--", "cat", "/etc/full/content")
			if err != nil || got != "as desired\n" {
				return fmt.Errorf("%q %w", got, err)
			}
			return nil
		})
	})
	t.Run("what leaves the manifest", func(t *testing.T) { checkRemovalFromManifest(t, d, source.placement) })
	if all := d.CLI("events", "--limit", "1000", "-o", "json"); strings.Contains(all, harness.SecretValue) {
		t.Error("an event contains the secret")
	}
}

// checkProofColumns checks that `verify` lists exactly the proofs that the manifest implies, and that all of them pass.
func checkProofColumns(t *testing.T, d *harness.Cluster) {
	d.WaitProven("full")
	var matrix struct {
		Proofs []struct{ Machine, Assumption, State string }
	}
	if err := json.Unmarshal([]byte(d.CLI("verify", "full", "-o", "json")), &matrix); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range matrix.Proofs {
		got = append(got, p.Assumption)
	}
	slices.Sort(got)
	want := []string{
		"certificates",
		"clock", "commands", "dns.forward", "dns.reverse", "downloads", "files", "firewall", "firewall.egress", "hadoop.address", "hadoop.clock", "hadoop.fqdn",
		"hadoop.getent", "hadoop.loopback", "hadoop.ptr", "hostname", "locale", "network", "os", "packages", "peer.dns", "peer.firewall", "peer.ports",
		"repositories", "resolver", "services", "ssh", "sysctl", "timezone", "users", "vpn", "vpn.peer",
	}
	if got = slices.Compact(got); !slices.Equal(got, want) {
		t.Errorf("columns %v, want %v", got, want)
	}
}

// checkFullPoolInUse checks the assumptions' effects with ordinary commands, independently of the agent's proofs.
func checkFullPoolInUse(t *testing.T, d *harness.Cluster) {
	domain := d.Settings()["DOMAIN"]
	for _, c := range []struct{ command, want string }{
		{"hello; /opt/app/bin/app", "hello\napp\n"},
		{"head -c 5 /opt/app.tar; stat -c ' %g' /opt/app.tar", "app-1 4242\n"},
		{"cat /etc/full/template", "full-1." + domain + " of 2\n"},
		{"cat /etc/full/secret; stat -c %a /etc/full/secret", harness.SecretValue + "600\n"},
		{"cat /etc/full/values", "80,443 2 eth0\n"},
		{"readlink /etc/full/link; stat -c %a /etc/full", "content\n750\n"},
		{"id -nG ada; getent group crew", "ada crew\ncrew:x:4321:ada,www-data\n"},
		{"getent passwd www-data | cut -d: -f6,7; wc -l </var/log/once", "/var/www:/usr/sbin/nologin\n1\n"},
		{"runuser -u ada -- sudo -n /usr/bin/id -un; runuser -u ada -- sudo -n /bin/true || echo denied", "root\ndenied\n"},
		{"cat /run/full-second", "full-1\n"},
		{"sshd -T | grep '^port '; nft list chain inet provisionr input | grep -c in-keepalived", "port 2222\n2\n"},
		{"apt-mark showhold", "tree\n"},
		{"date +%Z | tr S _ | cut -c1-2", "CE\n"},
		{"systemctl is-active full work@1 full-talk.socket full-talk; systemctl is-enabled full-off", "active\nactive\nactive\nactive\nmasked\n"},
		{"sshd -T | grep -E '^(maxauthtries|passwordauthentication) ' | sort", "maxauthtries 3\npasswordauthentication no\n"},
	} {
		if got := d.CLI("exec", "full-1", "--", "sh", "-c", "{ "+c.command+"; } 2>/dev/null; true"); got != c.want {
			t.Errorf("%s: %q, want %q", c.command, got, c.want)
		}
	}
	// The user ops has no SSH key. The cluster signs a short-lived certificate, and supplies the machine's host keys.
	if got := d.CLI("ssh", "ops@full-2", "--", "hostname -f; sudo -n id -un"); got != "full-2."+domain+"\nroot\n" {
		t.Errorf("ssh by certificate printed %q, want the machine's DNS name and root", got)
	}
	other := d.MachinesBySlot("full")["full-2"].Status.Address
	for port, reached := range map[string]bool{"7446": true, "7447": false, "9999": false, "22": false} {
		_, err := d.TryCLI("exec", "full-1", "--", "timeout", "3", "bash", "-c", "exec 3<>/dev/tcp/"+other+"/"+port)
		if (err == nil) != reached {
			t.Errorf("full-1 to port %s of full-2: %v, want reached %v", port, err, reached)
		}
	}
}

// checkRemovalFromManifest removes all assumptions from the manifest, and checks that the agent undoes them but keeps users' own data.
func checkRemovalFromManifest(t *testing.T, d *harness.Cluster, placement string) {
	const emptied = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: full}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
`
	d.CLI("exec", "full-1", "--", "sh", "-c", "echo thesis >/home/ada/thesis")
	d.CLI("apply", "-f", d.WriteManifest(emptied+placement), "--yes", "--timeout", "6m")
	for _, c := range []struct{ command, want string }{
		// The accounts are gone, but ada's home directory stays because it contains her own file.
		{"getent passwd ada ops; getent group crew; ls /home", "ada\n"},
		{"ls -d /etc/full /opt/app /opt/app.tar /usr/local/bin/hello /etc/systemd/system/*full*", ""},
		{"systemctl is-active full full-talk.socket work@1", "inactive\ninactive\ninactive\n"},
		{"date +%Z", "UTC\n"},
		{"ls /usr/local/lib/provisionr/timers /etc/systemd/system/timer-*", "/usr/local/lib/provisionr/timers:\n"},
		{`dpkg-query -Wf '${Conffiles}\n' | awk '$1 == "/etc/login.defs" { print $2 "  " $1; exit }' | md5sum -c`, "/etc/login.defs: OK\n"},
		{"cat /etc/issue.net", "seeded\n"},
	} {
		if got := d.CLI("exec", "full-1", "--", "sh", "-c", "{ "+c.command+"; } 2>/dev/null; true"); got != c.want {
			t.Errorf("%s: %q, want %q", c.command, got, c.want)
		}
	}
	checkAuthorityRotation(t, d)
}

// checkFullPoolDrift damages one resource after another, and checks that the agent repairs it and reports an event.
func checkFullPoolDrift(t *testing.T, d *harness.Cluster) {
	for _, c := range []struct {
		// resource is the start of the resource's name in events. damage and inspect are scripts, and inspect prints want after the
		// repair. The damage must be a single step, because the agent may begin its repair between two.
		resource, damage, inspect, want string
	}{
		{"file//etc/full/content", "echo spoiled >/etc/full/content", "cat /etc/full/content", "as desired\n"},
		{"file//etc/full/secret", "echo guessed >/etc/full/secret", "cat /etc/full/secret", harness.SecretValue},
		{"file//etc/full/link", "rm -f /run/full-reloaded; ln -sfn /tmp /etc/full/link",
			"test -e /run/full-reloaded && readlink /etc/full/link", "content\n"},
		{"file//etc/full", "chmod 777 /etc/full", "stat -c %a /etc/full", "750\n"},
		{"file//etc/full/none", "touch /etc/full/none", "ls /etc/full/none 2>/dev/null || echo gone", "gone\n"},
		{"download//usr/local/bin/hello", "echo exit 1 >/usr/local/bin/hello", "hello", "hello\n"},
		{"download//opt/app", "mv /opt/app /opt/moved", "/opt/app/bin/app", "app\n"},
		{"user/ada", "rm /home/ada/.ssh/authorized_keys", "wc -l </home/ada/.ssh/authorized_keys", "1\n"},
		{"user/ada", "gpasswd -d ada crew", "id -nG ada", "ada crew\n"},
		{"package/", "dpkg --force-hold --remove tree", "dpkg-query -W -f '${db:Status-Want} ${db:Status-Status}' tree", "hold installed"},
		{"hosts/", "echo 127.0.1.1 $(hostname -f) >>/etc/hosts", "grep -c 127.0.1.1 /etc/hosts", "0\n"},
		{"sshd/", "rm /etc/ssh/sshd_config.d/10-provisionr.conf", "sshd -T | grep '^passwordauthentication'", "passwordauthentication no\n"},
		{"firewall/", "nft flush ruleset", "nft list chain inet provisionr input | grep -q 8080 && echo there", "there\n"},
		{"service/full.service", "systemctl stop full", "systemctl is-active full", "active\n"},
		{"service/full.service", "rm /etc/systemd/system/full.service", "systemctl cat full | grep -c infinity", "1\n"},
		{"timezone/", "ln -sfn /usr/share/zoneinfo/UTC /etc/localtime", "readlink /etc/localtime | grep -c Berlin", "1\n"},
		{"sysctl/", "echo 128 >/proc/sys/net/core/somaxconn", "cat /proc/sys/net/core/somaxconn", "2048\n"},
		{"network/", "ip addr del 192.0.2.7/32 dev $(ip -o addr show to 192.0.2.7 | cut -d' ' -f2)", "ip -o addr show to 192.0.2.7 | wc -l", "1\n"},
		{"network/", "ip route del 198.51.100.0/24", "ip route show 198.51.100.0/24 | wc -l", "1\n"},
		{"vpn/", "ip link set pvn0 down", "ip -o link show up pvn0 | wc -l", "1\n"},
	} {
		t.Run(strings.ReplaceAll(c.resource+" "+c.damage, "/", "_"), func(t *testing.T) {
			before := d.CountEvents("full-1", c.resource)
			d.CLI("exec", "full-1", "--", "sh", "-c", c.damage)
			d.Eventually("the resource is repaired", 3*time.Minute, func() error {
				// Only the output matters, because grep -c exits with 1 when the count is 0.
				if got, err := d.TryCLI("exec", "full-1", "--", "sh", "-c", c.inspect+" || true"); got != c.want {
					return fmt.Errorf("%q %w", got, err)
				}
				return nil
			})
			d.Eventually("an event reports the repair", time.Minute, func() error {
				if now := d.CountEvents("full-1", c.resource); now <= before {
					return fmt.Errorf("%d events about %s, %d before", now, c.resource, before)
				}
				return nil
			})
		})
	}
	d.WaitReady("full", 2)
	d.WaitProven("full")
}
