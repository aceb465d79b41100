//go:build machine && long

package adoption

import (
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/labtest"
)

// livedIn is a machine with the history of testdata/adopt/history.sh.
type livedIn struct {
	*harness.UnmanagedMachine
	logins map[string]ssh.AuthMethod
}

func moveIn(t *testing.T, b *harness.UnmanagedMachine) *livedIn {
	_, private, _ := ed25519.GenerateKey(nil)
	key, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	password := rand.Text()
	b.Shell(t, fmt.Sprintf("ADDRESS=%s PASSWORD=%s KEY='%s'\n%s",
		b.Address, password, ssh.MarshalAuthorizedKey(key.PublicKey()), harness.ReadFile(t, "testdata/adopt/history.sh")))
	return &livedIn{b, map[string]ssh.AuthMethod{"alice": ssh.Password(password), "bob": ssh.PublicKeys(key)}}
}

// reached returns the ports and the logins that work from outside.
func (l *livedIn) reached() string {
	var open []string
	for _, number := range []string{"80", "6379", "8080", "9000"} {
		if conn, err := net.DialTimeout("tcp", net.JoinHostPort(l.Address, number), 2*time.Second); err == nil {
			open = append(open, number)
			conn.Close()
		}
	}
	for _, user := range []string{"alice", "bob"} {
		config := &ssh.ClientConfig{User: user, Auth: []ssh.AuthMethod{l.logins[user]},
			HostKeyCallback: ssh.InsecureIgnoreHostKey(), Timeout: 2 * time.Second}
		if client, err := ssh.Dial("tcp", net.JoinHostPort(l.Address, "22"), config); err == nil {
			open = append(open, user)
			client.Close()
		}
	}
	return strings.Join(open, " ")
}

const (
	// showWorkload prints what no step may change: the processes, the data, and the rules of Docker, ufw and fail2ban.
	showWorkload = `systemctl show -p MainPID nginx redis-server cron docker fail2ban; redis-cli get orders; iptables -S; iptables -t nat -S`
	// showSettings prints the files, and the settings that are in force.
	showSettings = `hostname; hostname -f; nft list tables; resolvectl dns; date +%Z
		dirs="/etc /home /root /usr/local /var/spool /var/www /var/lib/redis"
		find $dirs ! -type d -printf '%p %m %u:%g %l\n'; find $dirs -type f -exec sha256sum {} +`
)

// changedLines returns the lines that only one of two texts has.
func changedLines(before, after string) (changed []string) {
	was, is := strings.Split(before, "\n"), strings.Split(after, "\n")
	for _, line := range slices.Concat(was, is) {
		if !slices.Contains(was, line) || !slices.Contains(is, line) {
			changed = append(changed, line)
		}
	}
	return changed
}

// adoptMachine runs the printed line on a machine, and waits until that has found a difference.
func adoptMachine(t *testing.T, b *harness.UnmanagedMachine, d *harness.Cluster, args ...string) {
	t.Helper()
	d.WaitForOutput("curl", args...)
	b.Shell(t, d.CLI(args...))
	d.WaitForOutput("not changed in audit mode", "describe", "machine", args[2])
}

func awaitNoAgent(t *testing.T, b *harness.UnmanagedMachine, d *harness.Cluster) {
	t.Helper()
	d.Eventually("the agent is gone", time.Minute, func() error {
		_, err := b.TryShell(t, "test ! -e /etc/provisionr")
		return err
	})
}

// Safeguard: An adopted machine's losses are named before enforcement, and leaving restores its settings.
func TestAdoptServerInUse(t *testing.T) {
	t.Parallel()
	b := harness.PrepareUnmanagedMachine(t, "t-lived", "m-livedaaaaaaaaaaa")
	b.Boot(t, "#cloud-config\nlocale: false\n")
	d := harness.StartCluster(t, "--no-local", "--network-host", "rack="+b.Subnet.Gateway())
	b.WaitForBoot(t, d)
	l := moveIn(t, b)
	const everything = "80 6379 8080 alice bob"
	workload, settings := b.Shell(t, showWorkload), b.Shell(t, showSettings)
	serves := func(step, want string) {
		t.Helper()
		d.Eventually(step+": ports and logins are "+want, time.Minute, func() error {
			if got := l.reached(); got != want {
				return errors.New(got)
			}
			return nil
		})
		if changed := changedLines(workload, b.Shell(t, showWorkload)); changed != nil {
			t.Fatalf("%s has changed %q", step, changed)
		}
	}
	asBefore := func(step string, except ...string) {
		t.Helper()
		serves(step, everything)
		for _, line := range changedLines(settings, b.Shell(t, showSettings)) {
			if !slices.ContainsFunc(except, func(own string) bool { return strings.Contains(line, own) }) {
				t.Errorf("%s has changed %s", step, line)
			}
		}
	}
	namesLosses := func(out string, err error) {
		t.Helper()
		out = fmt.Sprint(out, err)
		for loss, want := range map[string]bool{
			"port 6379/tcp (redis-server) is closed": true, "port 8080/tcp (docker-proxy) stays open": true,
			"account alice can no longer log in with its password, and is locked out": true,
			"port 80/": false, "port 22/": false, "account bob": false, "unknown": false, "does not have address": false,
		} {
			if err == nil || strings.Contains(out, loss) != want {
				t.Fatalf("want a failure, and %q to be %v in\n%s", loss, want, out)
			}
		}
	}
	agentFiles := []string{"/etc/provisionr/", "/usr/local/lib/provisionr/", "/provisionr-agent.service", "/provisionr-bootstrap.service"}
	pool := harness.MinimalStaticPoolManifest(b) + "  timezone: Asia/Tokyo\n  firewall: {rules: [{name: web, ports: [\"80\", \"9000\"], from: [any]}]}\n"
	serves("its history", everything)

	d.CLI("apply", "-f", d.WriteManifest(pool+"  mode: audit\n"), "--yes", "--no-wait")
	adoptMachine(t, b, d, "machine", "adopt", "db-1", "--address", b.Address)
	namesLosses(d.TryCLI(doctest.Args(t, "how-to/pools/adopt.md: plan")...))
	namesLosses(b.TryShell(t, installedAgent+" check"))
	namesLosses(d.TryCLI("apply", "-f", d.WriteManifest(pool)))
	saved := filepath.Join(d.Dir, "enforce.plan")
	namesLosses(d.TryCLI("plan", "-f", d.WriteManifest(pool), "--out", saved))
	b.Shell(t, "busybox httpd -p 9001")
	if _, err := d.TryCLI("apply", saved); err == nil {
		t.Fatal("a plan was applied that closes one more port than it named")
	}
	b.Shell(t, "kill $(ss -Hltnp sport 9001 | grep -oP 'pid=\\K[0-9]+')")
	asBefore("auditing", agentFiles...)

	d.CLI("apply", saved, "--timeout", "3m")
	serves("enforcing", "80 8080 bob")
	b.Shell(t, `test "$(hostname) $(date +%Z)" = "db-1 JST"`)
	b.Shell(t, "timeout 10 docker exec web /bin/busybox wget -O /dev/null http://172.17.0.1/")
	b.Shell(t, "fail2ban-client set sshd banip "+b.Subnet.Gateway())
	d.Eventually("fail2ban bans", time.Minute, func() error {
		if got := l.reached(); got != "80 8080" {
			return errors.New(got)
		}
		return nil
	})
	b.Shell(t, "fail2ban-client set sshd unbanip "+b.Subnet.Gateway())

	d.Kill()
	if out, err := b.TryShell(t, doctest.Line(t, "how-to/pools/adopt.md: sudo")+" </dev/null"); err == nil ||
		!strings.Contains(out, "nothing was changed") {
		t.Fatalf("it left without an answer: %s", out)
	}
	b.Shell(t, "touch /etc/.hosts.J7VCAPZQ.tmp") // as a kill during a write leaves it
	// Each attempt is killed a little later than the last.
	t.Log("attempts to leave:", b.Shell(t, `n=0; while [ -e `+installedAgent+` ]; do
		n=$((n+1)); [ $n -lt 300 ] || exit 1; timeout -s KILL $((n*20))e-3 `+installedAgent+` leave --yes; done >/dev/null 2>&1; echo $n`))
	asBefore("leaving")

	d.Start()
	d.CLI(append(doctest.Args(t, "how-to/pools/adopt.md: delete machine"), "--yes")...)
	d.CLI(append(doctest.Args(t, "how-to/pools/adopt.md: apply", "db.yaml", d.WriteManifest(pool)), "--yes")...)
	adoptMachine(t, b, d, doctest.Args(t, "how-to/pools/adopt.md: machine adopt", "192.0.2.11", b.Address)...)
	d.WaitForOutput("only audits", "get", "machines")
	change := []string{"apply", "-f", d.WriteManifest(pool + "  keepHostname: true\n"), "--yes", "--timeout", "5s"}
	for _, args := range [][]string{{"status"}, {"why", "db-1"}, change} {
		out, err := d.TryCLI(args...)
		out = fmt.Sprint(out, err)
		if !strings.Contains(out, "only audits") || !strings.Contains(out, "plan --machines") || !strings.Contains(out, "machine enforce db-1") {
			t.Errorf("%s does not name the next steps: %s", args[0], out)
		}
	}
	enforce := doctest.Args(t, "how-to/pools/adopt.md: machine enforce")
	namesLosses(d.TryCLI(enforce...))
	asBefore("adopting again", agentFiles...)
	d.CLI(append(enforce, "--yes")...)
	d.CLI(doctest.Args(t, "how-to/pools/adopt.md: wait")...)
	d.CLI(doctest.Args(t, "how-to/pools/adopt.md: verify db")...)
	serves("enforcing again", "80 8080 bob")
	b.Shell(t, `test "$(hostname) $(hostname -f)" = "shop shop.example.com" && grep -q www.example.com /etc/hosts`)

	leave := append(doctest.Args(t, "how-to/pools/adopt.md: machine leave"), "--yes")
	b.Shell(t, "echo Nonsense yes >>/etc/ssh/sshd_config")
	if _, err := d.TryCLI(leave...); err == nil || !strings.Contains(err.Error(), "cannot restore the sshd settings") {
		t.Fatalf("with a configuration that sshd refuses: %v", err)
	}
	b.Shell(t, "sed -i /Nonsense/d /etc/ssh/sshd_config")
	d.CLI(leave...)
	awaitNoAgent(t, b, d)
	asBefore("leaving for the cluster")
	d.WaitForOutput("machine adopt db-1", "get", "machines")
	d.RunScript(t, "script -qec 'exec provisionr machine adopt db-1 --address "+b.Address+"' /dev/null | grep -q 'sh -s audit'")
}

// TestAdoptByScript: a user with sudo adopts a machine on which she has only a password, and which has a time daemon of its own.
func TestAdoptByScript(t *testing.T) {
	t.Parallel()
	b := harness.PrepareUnmanagedMachine(t, "t-script", "m-scriptaaaaaaaaaa")
	b.Boot(t, "#cloud-config\nlocale: false\n")
	d := harness.StartCluster(t, "--no-local", "--network-host", "rack="+b.Subnet.Gateway())
	b.WaitForBoot(t, d)
	timeServer := labtest.Address(b.Subnet)
	b.Shell(t, `set -e; apt-get -qq update; apt-get -qq install --purge systemd-timesyncd
		echo NTP=`+timeServer+` >>/etc/systemd/timesyncd.conf
		useradd -m alice; echo alice:`+rand.Text()+` | chpasswd; echo 'alice ALL=NOPASSWD: ALL' >/etc/sudoers.d/alice
		echo PasswordAuthentication yes >/etc/ssh/sshd_config.d/20-own.conf`)
	d.CLI("apply", "-f", d.WriteManifest(harness.MinimalStaticPoolManifest(b)), "--yes", "--no-wait")
	adopt := func(flags ...string) {
		line := d.WaitForOutput("curl", append([]string{"machine", "adopt", "db-1", "--address", b.Address}, flags...)...)
		b.Shell(t, "runuser -u alice sh <<'END'\n"+line+"\nEND")
	}
	leave := func() {
		t.Log(d.CLI("machine", "leave", "db-1", "--yes"))
		awaitNoAgent(t, b, d)
		b.Shell(t, "test ! -e /usr/sbin/chronyd && systemctl is-enabled systemd-timesyncd")
	}

	adopt()
	d.WaitForOutput("account alice", "describe", "machine", "db-1")
	b.Shell(t, "sshd -T | grep 'passwordauthentication yes'")
	leave()

	adopt("--audit=false")
	d.WaitReady("db", 1)
	if got := b.Shell(t, "chronyd -p | grep -E '^(server|pool) '"); got != "server "+timeServer+" iburst prefer" {
		t.Errorf("its time sources are\n%s", got)
	}
	warnings := func() int { return strings.Count(d.CLI("events", "--limit", "1000", "-o", "json"), `"warning": true`) }
	before := warnings()
	leave()
	if after := warnings(); before == 0 || after != before {
		t.Errorf("%d warnings before it left, and %d afterwards:\n%s", before, after, d.CLI("events"))
	}
}

// TestAdoptOneByOne: a machine that audits outlasts its deadline, and does not keep a peer from being ready.
func TestAdoptOneByOne(t *testing.T) {
	t.Parallel()
	first := harness.PrepareUnmanagedMachine(t, "t-two", "m-firstaaaaaaaaaaa")
	second := &harness.UnmanagedMachine{Provider: first.Provider, ID: "m-secondaaaaaaaaaa", Subnet: first.Subnet,
		Address: first.Subnet.Address(21), Request: proto.CloneOf(first.Request), Lab: first.Lab}
	second.Request.MachineId, second.Request.Address = second.ID, second.Address
	d := harness.StartCluster(t, "--no-local", "--network-host", "rack="+first.Subnet.Gateway())
	// The deadline is short so that the machines outlast it while they audit.
	pool := strings.Replace(harness.MinimalStaticPoolManifest(first), "size: 1", "size: 2", 1) + `  safety: {convergeDeadline: 20s}
  vpn: {name: mesh}
  timers: [{name: tidy, schedule: "0 1 * * *", run: "true"}]
  backups: {paths: [/srv], repository: /var/tmp/repository, secret: restic}
`
	d.RunScript(t, "echo password | provisionr secret set restic -")
	d.CLI("apply", "-f", d.WriteManifest("apiVersion: provisionr/v1\nkind: Vpn\nmetadata: {name: mesh}\nspec: {cidr: 10.99.0.0/24}\n"), "--yes")
	d.CLI("apply", "-f", d.WriteManifest(pool+"  mode: audit\n"), "--yes", "--no-wait")
	for _, b := range []*harness.UnmanagedMachine{first, second} {
		b.Boot(t, "#cloud-config\nlocale: false\n")
		b.WaitForBoot(t, d)
	}
	// The first has a plain resolv.conf, and Debian's usual time daemon.
	first.Shell(t, `set -e; apt-get -qq update; apt-get -qq install --purge systemd-timesyncd
		echo NTP=`+labtest.Address(first.Subnet)+` >>/etc/systemd/timesyncd.conf
		cp --remove-destination /run/systemd/resolve/resolv.conf /etc/resolv.conf; systemctl disable --now systemd-resolved`)
	resolver := first.Shell(t, "cat /etc/resolv.conf")
	adoptMachine(t, first, d, "machine", "adopt", "db-1", "--address", first.Address)
	adoptMachine(t, second, d, "machine", "adopt", "db-2", "--address", second.Address)
	awaitPhases := func(want string) {
		t.Helper()
		d.Eventually("the machines are "+want, 3*time.Minute, func() error {
			if all := d.MachinesBySlot("db"); harness.PhaseOf(all["db-1"])+" "+harness.PhaseOf(all["db-2"]) != want {
				return fmt.Errorf("%+v", all)
			}
			return nil
		})
	}
	awaitPhases("degraded degraded")
	d.CLI("apply", "-f", d.WriteManifest(pool), "--yes", "--timeout", "4m")

	d.CLI("machine", "leave", "db-1", "db-2", "--yes")
	awaitNoAgent(t, first, d)
	awaitNoAgent(t, second, d)
	if got := first.Shell(t, "cat /etc/resolv.conf"); got != resolver {
		t.Errorf("its resolver is\n%s\nwant\n%s", got, resolver)
	}
	first.Shell(t, "systemctl start timer-tidy.service && ! ip link show pvn0 && ! systemctl list-unit-files | grep provisionr")
	first.Shell(t, "test ! -e /usr/sbin/chronyd && systemctl is-enabled systemd-timesyncd")

	adoptMachine(t, first, d, "machine", "adopt", "db-1", "--address", first.Address, "--audit")
	adoptMachine(t, second, d, "machine", "adopt", "db-2", "--address", second.Address, "--audit")
	awaitPhases("degraded degraded")
	d.CLI("machine", "enforce", "db-1", "--yes")
	awaitPhases("ready degraded")

	d.CLI("rollout", "pause", "db")
	d.CLI("apply", "-f", d.WriteManifest(pool+"  timezone: Asia/Tokyo\n"), "--yes", "--no-wait")
	if _, err := d.TryCLI("machine", "enforce", "db-2", "--yes"); err == nil || !strings.Contains(err.Error(), "has not reached it") {
		t.Fatalf("it enforces an outdated generation: %v", err)
	}
	d.CLI("rollout", "resume", "db")
	d.WaitForOutput("now follows", "machine", "enforce", "db-2", "--yes")
	awaitPhases("ready ready")
	second.Shell(t, "date +%Z | grep JST")
}

// TestAdoptedByRelease: a machine that version 0.3.0 adopted and renamed can leave once its agent is upgraded.
// Safeguard: A machine that an earlier release adopted can still leave.
func TestAdoptedByRelease(t *testing.T) {
	t.Parallel()
	b := harness.PrepareUnmanagedMachine(t, "t-former", "m-formeraaaaaaaaaa")
	b.Boot(t, "#cloud-config\nlocale: false\n")
	d := harness.NewCluster(t)
	d.ServerBinary = harness.Binary("released/0.3.0/provisionr")
	d.Args = append([]string{"dev", "--no-local", "--network-host", "rack=" + b.Subnet.Gateway(), "--dns-port", fmt.Sprint(d.DNSPort(1))},
		d.IsolationFlags()...)
	t.Cleanup(d.Remove)
	d.Start()
	b.WaitForBoot(t, d)
	b.Shell(t, "hostname shop; hostname >/etc/hostname; echo 127.0.1.1 shop >/etc/hosts; mkdir /var/www /var/lib/redis")
	settings := b.Shell(t, showSettings)
	// The agent of that release proves its clock only against servers that the manifest names.
	pool := harness.MinimalStaticPoolManifest(b) + "  ntp: {servers: [" + labtest.Address(b.Subnet) + "]}\n"
	d.CLI("apply", "-f", d.WriteManifest(pool), "--yes", "--no-wait")
	d.WaitForOutput("curl", "machine", "adopt", "db-1", "--address", b.Address)
	b.Shell(t, d.CLI("machine", "adopt", "db-1"))
	d.WaitReady("db", 1)

	d.Kill()
	d.ServerBinary = ""
	d.Start()
	d.WaitForOutput("db-1", "exec", "db-1", "--", "hostname")
	if _, err := d.TryCLI("machine", "leave", "db-1", "--yes"); err == nil || !strings.Contains(err.Error(), "too old") {
		t.Fatalf("with the old agent: %v", err)
	}
	d.CLI("apply", "-f", d.WriteManifest(pool+"  mode: audit\n"), "--yes")
	if out, _ := d.TryCLI("plan", "-f", d.WriteManifest(pool)); !strings.Contains(out, "which ones is unknown, because the agent is too old") {
		t.Errorf("the plan to enforce is\n%s", out)
	}
	d.CLI("agents", "upgrade", "pool/db")
	if out := d.CLI("machine", "leave", "db-1", "--yes"); !strings.Contains(out, "shop was taken from the former /etc/hosts") {
		t.Errorf("it does not say that the name is a guess: %s", out)
	}
	awaitNoAgent(t, b, d)
	if changed := changedLines(settings, b.Shell(t, showSettings)); changed != nil {
		t.Errorf("these have changed: %q", changed)
	}
}
