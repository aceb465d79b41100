//go:build machine && long

package e2e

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

	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/labtest"
)

// livedIn is a machine with the history of testdata/adopt/history.sh.
type livedIn struct {
	*bare
	logins map[string]ssh.AuthMethod
}

func moveIn(t *testing.T, b *bare) *livedIn {
	_, private, _ := ed25519.GenerateKey(nil)
	key, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	password := rand.Text()
	b.must(t, fmt.Sprintf("ADDRESS=%s PASSWORD=%s KEY='%s'\n%s",
		b.address, password, ssh.MarshalAuthorizedKey(key.PublicKey()), read(t, "testdata/adopt/history.sh")))
	return &livedIn{b, map[string]ssh.AuthMethod{"alice": ssh.Password(password), "bob": ssh.PublicKeys(key)}}
}

// reached returns the ports and the logins that work from outside.
func (l *livedIn) reached() string {
	var open []string
	for _, number := range []string{"80", "6379", "8080", "9000"} {
		if conn, err := net.DialTimeout("tcp", net.JoinHostPort(l.address, number), 2*time.Second); err == nil {
			open = append(open, number)
			conn.Close()
		}
	}
	for _, user := range []string{"alice", "bob"} {
		config := &ssh.ClientConfig{User: user, Auth: []ssh.AuthMethod{l.logins[user]}, HostKeyCallback: ssh.InsecureIgnoreHostKey(), Timeout: 2 * time.Second}
		if client, err := ssh.Dial("tcp", net.JoinHostPort(l.address, "22"), config); err == nil {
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

// adopt runs the printed line on a machine, and waits until that has found a difference.
func (b *bare) adopt(t *testing.T, d *dev, args ...string) {
	t.Helper()
	d.awaitOutput("curl", args...)
	b.must(t, d.pv(args...))
	d.awaitOutput("not changed in audit mode", "describe", "machine", args[2])
}

func (b *bare) awaitNoAgent(t *testing.T, d *dev) {
	t.Helper()
	d.eventually("the agent is gone", time.Minute, func() error {
		_, err := b.sh(t, "test ! -e /etc/provisionr")
		return err
	})
}

// bareMetal is metal without packages and files, which would stay.
func bareMetal(b *bare) string {
	pool, _, _ := strings.Cut(b.subnet.Fill(metal), "  packages:")
	return pool
}

// Safeguard: An adopted machine's losses are named before enforcement, and leaving restores its settings.
func TestAdoptServerInUse(t *testing.T) {
	t.Parallel()
	b := prepareBare(t, "t-lived", "m-livedaaaaaaaaaaa")
	b.boot(t, "#cloud-config\nlocale: false\n")
	d := startDev(t, "--no-local", "--network-host", "rack="+b.subnet.Gateway())
	b.awaitBoot(t, d)
	l := moveIn(t, b)
	const everything = "80 6379 8080 alice bob"
	workload, settings := b.must(t, showWorkload), b.must(t, showSettings)
	serves := func(step, want string) {
		t.Helper()
		d.eventually(step+": ports and logins are "+want, time.Minute, func() error {
			if got := l.reached(); got != want {
				return errors.New(got)
			}
			return nil
		})
		if changed := changedLines(workload, b.must(t, showWorkload)); changed != nil {
			t.Fatalf("%s has changed %q", step, changed)
		}
	}
	asBefore := func(step string, except ...string) {
		t.Helper()
		serves(step, everything)
		for _, line := range changedLines(settings, b.must(t, showSettings)) {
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
	pool := bareMetal(b) + "  timezone: Asia/Tokyo\n  firewall: {rules: [{name: web, ports: [\"80\", \"9000\"], from: [any]}]}\n"
	serves("its history", everything)

	d.pv("apply", "-f", d.manifest(pool+"  mode: audit\n"), "--yes", "--no-wait")
	b.adopt(t, d, "machine", "adopt", "db-1", "--address", b.address)
	namesLosses(d.try(doctest.Args(t, "how-to/pools/adopt.md: plan")...))
	namesLosses(b.sh(t, installedAgent+" check"))
	namesLosses(d.try("apply", "-f", d.manifest(pool)))
	saved := filepath.Join(d.dir, "enforce.plan")
	namesLosses(d.try("plan", "-f", d.manifest(pool), "--out", saved))
	b.must(t, "busybox httpd -p 9001")
	if _, err := d.try("apply", saved); err == nil {
		t.Fatal("a plan was applied that closes one more port than it named")
	}
	b.must(t, "kill $(ss -Hltnp sport 9001 | grep -oP 'pid=\\K[0-9]+')")
	asBefore("auditing", agentFiles...)

	d.pv("apply", saved, "--timeout", "3m")
	serves("enforcing", "80 8080 bob")
	b.must(t, `test "$(hostname) $(date +%Z)" = "db-1 JST"`)
	b.must(t, "timeout 10 docker exec web /bin/busybox wget -O /dev/null http://172.17.0.1/")
	b.must(t, "fail2ban-client set sshd banip "+b.subnet.Gateway())
	d.eventually("fail2ban bans", time.Minute, func() error {
		if got := l.reached(); got != "80 8080" {
			return errors.New(got)
		}
		return nil
	})
	b.must(t, "fail2ban-client set sshd unbanip "+b.subnet.Gateway())

	d.kill()
	if out, err := b.sh(t, doctest.Line(t, "how-to/pools/adopt.md: sudo")+" </dev/null"); err == nil || !strings.Contains(out, "nothing was changed") {
		t.Fatalf("it left without an answer: %s", out)
	}
	b.must(t, "touch /etc/.hosts.J7VCAPZQ.tmp") // as a kill during a write leaves it
	// Each attempt is killed a little later than the last.
	t.Log("attempts to leave:", b.must(t, `n=0; while [ -e `+installedAgent+` ]; do
		n=$((n+1)); [ $n -lt 300 ] || exit 1; timeout -s KILL $((n*20))e-3 `+installedAgent+` leave --yes; done >/dev/null 2>&1; echo $n`))
	asBefore("leaving")

	d.start()
	d.pv(append(doctest.Args(t, "how-to/pools/adopt.md: delete machine"), "--yes")...)
	d.pv(append(doctest.Args(t, "how-to/pools/adopt.md: apply", "db.yaml", d.manifest(pool)), "--yes")...)
	b.adopt(t, d, doctest.Args(t, "how-to/pools/adopt.md: machine adopt", "192.0.2.11", b.address)...)
	d.awaitOutput("only audits", "get", "machines")
	change := []string{"apply", "-f", d.manifest(pool + "  keepHostname: true\n"), "--yes", "--timeout", "5s"}
	for _, args := range [][]string{{"status"}, {"why", "db-1"}, change} {
		out, err := d.try(args...)
		out = fmt.Sprint(out, err)
		if !strings.Contains(out, "only audits") || !strings.Contains(out, "plan --machines") || !strings.Contains(out, "machine enforce db-1") {
			t.Errorf("%s does not name the next steps: %s", args[0], out)
		}
	}
	enforce := doctest.Args(t, "how-to/pools/adopt.md: machine enforce")
	namesLosses(d.try(enforce...))
	asBefore("adopting again", agentFiles...)
	d.pv(append(enforce, "--yes")...)
	d.pv(doctest.Args(t, "how-to/pools/adopt.md: wait")...)
	d.pv(doctest.Args(t, "how-to/pools/adopt.md: verify db")...)
	serves("enforcing again", "80 8080 bob")
	b.must(t, `test "$(hostname) $(hostname -f)" = "shop shop.example.com" && grep -q www.example.com /etc/hosts`)

	leave := append(doctest.Args(t, "how-to/pools/adopt.md: machine leave"), "--yes")
	b.must(t, "echo Nonsense yes >>/etc/ssh/sshd_config")
	if _, err := d.try(leave...); err == nil || !strings.Contains(err.Error(), "cannot restore the sshd settings") {
		t.Fatalf("with a configuration that sshd refuses: %v", err)
	}
	b.must(t, "sed -i /Nonsense/d /etc/ssh/sshd_config")
	d.pv(leave...)
	b.awaitNoAgent(t, d)
	asBefore("leaving for the cluster")
	d.awaitOutput("machine adopt db-1", "get", "machines")
	d.script(t, "script -qec 'exec provisionr machine adopt db-1 --address "+b.address+"' /dev/null | grep -q 'sh -s audit'")
}

// TestAdoptByScript: a user with sudo adopts a machine on which she has only a password, and which has a time daemon of its own.
func TestAdoptByScript(t *testing.T) {
	t.Parallel()
	b := prepareBare(t, "t-script", "m-scriptaaaaaaaaaa")
	b.boot(t, "#cloud-config\nlocale: false\n")
	d := startDev(t, "--no-local", "--network-host", "rack="+b.subnet.Gateway())
	b.awaitBoot(t, d)
	timeServer := labtest.Address(b.subnet)
	b.must(t, `set -e; apt-get -qq update; apt-get -qq install --purge systemd-timesyncd
		echo NTP=`+timeServer+` >>/etc/systemd/timesyncd.conf
		useradd -m alice; echo alice:`+rand.Text()+` | chpasswd; echo 'alice ALL=NOPASSWD: ALL' >/etc/sudoers.d/alice
		echo PasswordAuthentication yes >/etc/ssh/sshd_config.d/20-own.conf`)
	d.pv("apply", "-f", d.manifest(bareMetal(b)), "--yes", "--no-wait")
	adopt := func(flags ...string) {
		line := d.awaitOutput("curl", append([]string{"machine", "adopt", "db-1", "--address", b.address}, flags...)...)
		b.must(t, "runuser -u alice sh <<'END'\n"+line+"\nEND")
	}
	leave := func() {
		t.Log(d.pv("machine", "leave", "db-1", "--yes"))
		b.awaitNoAgent(t, d)
		b.must(t, "test ! -e /usr/sbin/chronyd && systemctl is-enabled systemd-timesyncd")
	}

	adopt()
	d.awaitOutput("account alice", "describe", "machine", "db-1")
	b.must(t, "sshd -T | grep 'passwordauthentication yes'")
	leave()

	adopt("--audit=false")
	d.waitReady("db", 1)
	if got := b.must(t, "chronyd -p | grep -E '^(server|pool) '"); got != "server "+timeServer+" iburst prefer" {
		t.Errorf("its time sources are\n%s", got)
	}
	warnings := func() int { return strings.Count(d.pv("events", "--limit", "1000", "-o", "json"), `"warning": true`) }
	before := warnings()
	leave()
	if after := warnings(); before == 0 || after != before {
		t.Errorf("%d warnings before it left, and %d afterwards:\n%s", before, after, d.pv("events"))
	}
}

// TestAdoptOneByOne: a machine that audits outlasts its deadline, and does not keep a peer from being ready.
func TestAdoptOneByOne(t *testing.T) {
	t.Parallel()
	first := prepareBare(t, "t-two", "m-firstaaaaaaaaaaa")
	second := &bare{first.p, "m-secondaaaaaaaaaa", first.subnet, first.subnet.Address(21), proto.CloneOf(first.request), first.lab}
	second.request.MachineId, second.request.Address = second.id, second.address
	d := startDev(t, "--no-local", "--network-host", "rack="+first.subnet.Gateway())
	// The deadline is short so that the machines outlast it while they audit.
	pool := strings.Replace(bareMetal(first), "size: 1", "size: 2", 1) + `  safety: {convergeDeadline: 20s}
  vpn: {name: mesh}
  timers: [{name: tidy, schedule: "0 1 * * *", run: "true"}]
  backups: {paths: [/srv], repository: /var/tmp/repository, secret: restic}
`
	d.script(t, "echo password | provisionr secret set restic -")
	d.pv("apply", "-f", d.manifest("apiVersion: provisionr/v1\nkind: Vpn\nmetadata: {name: mesh}\nspec: {cidr: 10.99.0.0/24}\n"), "--yes")
	d.pv("apply", "-f", d.manifest(pool+"  mode: audit\n"), "--yes", "--no-wait")
	for _, b := range []*bare{first, second} {
		b.boot(t, "#cloud-config\nlocale: false\n")
		b.awaitBoot(t, d)
	}
	// The first has a plain resolv.conf, and Debian's usual time daemon.
	first.must(t, `set -e; apt-get -qq update; apt-get -qq install --purge systemd-timesyncd
		echo NTP=`+labtest.Address(first.subnet)+` >>/etc/systemd/timesyncd.conf
		cp --remove-destination /run/systemd/resolve/resolv.conf /etc/resolv.conf; systemctl disable --now systemd-resolved`)
	resolver := first.must(t, "cat /etc/resolv.conf")
	first.adopt(t, d, "machine", "adopt", "db-1", "--address", first.address)
	second.adopt(t, d, "machine", "adopt", "db-2", "--address", second.address)
	awaitPhases := func(want string) {
		t.Helper()
		d.eventually("the machines are "+want, 3*time.Minute, func() error {
			if all := d.bySlot("db"); phaseOf(all["db-1"])+" "+phaseOf(all["db-2"]) != want {
				return fmt.Errorf("%+v", all)
			}
			return nil
		})
	}
	awaitPhases("degraded degraded")
	d.pv("apply", "-f", d.manifest(pool), "--yes", "--timeout", "4m")

	d.pv("machine", "leave", "db-1", "db-2", "--yes")
	first.awaitNoAgent(t, d)
	second.awaitNoAgent(t, d)
	if got := first.must(t, "cat /etc/resolv.conf"); got != resolver {
		t.Errorf("its resolver is\n%s\nwant\n%s", got, resolver)
	}
	first.must(t, "systemctl start timer-tidy.service && ! ip link show pvn0 && ! systemctl list-unit-files | grep provisionr")
	first.must(t, "test ! -e /usr/sbin/chronyd && systemctl is-enabled systemd-timesyncd")

	first.adopt(t, d, "machine", "adopt", "db-1", "--address", first.address, "--audit")
	second.adopt(t, d, "machine", "adopt", "db-2", "--address", second.address, "--audit")
	awaitPhases("degraded degraded")
	d.pv("machine", "enforce", "db-1", "--yes")
	awaitPhases("ready degraded")

	d.pv("rollout", "pause", "db")
	d.pv("apply", "-f", d.manifest(pool+"  timezone: Asia/Tokyo\n"), "--yes", "--no-wait")
	if _, err := d.try("machine", "enforce", "db-2", "--yes"); err == nil || !strings.Contains(err.Error(), "has not reached it") {
		t.Fatalf("it enforces an outdated generation: %v", err)
	}
	d.pv("rollout", "resume", "db")
	d.awaitOutput("now follows", "machine", "enforce", "db-2", "--yes")
	awaitPhases("ready ready")
	second.must(t, "date +%Z | grep JST")
}

// TestAdoptedByRelease: a machine that version 0.3.0 adopted and renamed can leave once its agent is upgraded.
// Safeguard: A machine that an earlier release adopted can still leave.
func TestAdoptedByRelease(t *testing.T) {
	t.Parallel()
	b := prepareBare(t, "t-former", "m-formeraaaaaaaaaa")
	b.boot(t, "#cloud-config\nlocale: false\n")
	d := newDev(t)
	d.server = binary("released/0.3.0/provisionr")
	d.args = append([]string{"dev", "--no-local", "--network-host", "rack=" + b.subnet.Gateway(), "--dns-port", fmt.Sprint(d.dnsPort(1))}, d.own()...)
	t.Cleanup(d.down)
	d.start()
	b.awaitBoot(t, d)
	b.must(t, "hostname shop; hostname >/etc/hostname; echo 127.0.1.1 shop >/etc/hosts; mkdir /var/www /var/lib/redis")
	settings := b.must(t, showSettings)
	// The agent of that release proves its clock only against servers that the manifest names.
	pool := bareMetal(b) + "  ntp: {servers: [" + labtest.Address(b.subnet) + "]}\n"
	d.pv("apply", "-f", d.manifest(pool), "--yes", "--no-wait")
	d.awaitOutput("curl", "machine", "adopt", "db-1", "--address", b.address)
	b.must(t, d.pv("machine", "adopt", "db-1"))
	d.waitReady("db", 1)

	d.kill()
	d.server = ""
	d.start()
	d.awaitOutput("db-1", "exec", "db-1", "--", "hostname")
	if _, err := d.try("machine", "leave", "db-1", "--yes"); err == nil || !strings.Contains(err.Error(), "too old") {
		t.Fatalf("with the old agent: %v", err)
	}
	d.pv("apply", "-f", d.manifest(pool+"  mode: audit\n"), "--yes")
	if out, _ := d.try("plan", "-f", d.manifest(pool)); !strings.Contains(out, "which ones is unknown, because the agent is too old") {
		t.Errorf("the plan to enforce is\n%s", out)
	}
	d.pv("agents", "upgrade", "pool/db")
	if out := d.pv("machine", "leave", "db-1", "--yes"); !strings.Contains(out, "shop was taken from the former /etc/hosts") {
		t.Errorf("it does not say that the name is a guess: %s", out)
	}
	b.awaitNoAgent(t, d)
	if changed := changedLines(settings, b.must(t, showSettings)); changed != nil {
		t.Errorf("these have changed: %q", changed)
	}
}
