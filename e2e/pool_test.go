//go:build machine

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// web is a small pool whose packages are light, so that most of the time is ours.
const web = `
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: %d
  os: {distribution: debian, release: "12"}
  packages:
    - name: nginx-light
  files:
    - path: /var/www/html/index.html
      template: "This is {{ .Machine.FQDN }} of {{ len .Pool.Members }}.\n"
  users:
    - name: ops
      admin: true
      sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ0pZYmTbCSgtq6VGvFgYX5Ovv1dH4NfmtmxvHCaW6nX ops@example"]
  services:
    - name: nginx
  safety:
    # The test kills a machine, which by default would be started again after half a minute.
    whenStopped: replace
    silentAfter: 8s
  firewall:
    rules:
      - {name: http, ports: ["80"], from: [self]}
`

// TestPool is the life of a pool that was made as the README says.
func TestPool(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.readme(t)
	d.waitReady("web", 3)
	d.life(t)
}

// life is that of a pool: apply, prove, drift, shrink, lose a machine, lose the server, delete.
func (d *dev) life(t *testing.T) {
	d.pv("apply", "-f", d.manifest(fmt.Sprintf(web, 3)), "--yes", "--timeout", "8m")
	d.waitReady("web", 3)

	t.Run("plan is empty after apply", func(t *testing.T) { d.pv("plan", "-f", d.manifest(fmt.Sprintf(web, 3))) })
	t.Run("a change that fails is never ready", func(t *testing.T) { d.fails(t) })
	t.Run("every assumption is proven", func(t *testing.T) { d.proven("web") })
	t.Run("names resolve both ways from outside", func(t *testing.T) { d.resolves(t, "web") })
	t.Run("names resolve both ways from inside", func(t *testing.T) {
		for slot, m := range d.bySlot("web") {
			if got := d.pv("exec", "web-1", "--", "getent", "hosts", m.Spec.Fqdn); !strings.Contains(got, m.Status.Address) {
				t.Errorf("web-1 resolves %s to %q", m.Spec.Fqdn, got)
			}
			if got := d.pv("exec", "web-2", "--", "getent", "hosts", m.Status.Address); !strings.Contains(got, m.Spec.Fqdn) {
				t.Errorf("web-2 resolves %s of %s to %q", m.Status.Address, slot, got)
			}
		}
	})
	t.Run("files are templated", func(t *testing.T) {
		got := d.pv("exec", "web-1", "--", "curl", "-s", "-m", "5", "http://web-2."+d.settings()["DOMAIN"]+"/")
		if want := "This is web-2." + d.settings()["DOMAIN"] + " of 3."; !strings.Contains(got, want) {
			t.Errorf("web-2 serves %q, want %q", got, want)
		}
	})
	t.Run("the firewall drops what no rule allows", func(t *testing.T) {
		address := d.bySlot("web")["web-1"].Status.Address
		if out, err := d.try("exec", "web-2", "--", "curl", "-s", "-m", "2", "http://"+address+":7447/"); err == nil {
			t.Errorf("web-2 reached the denied port of web-1: %q", out)
		}
	})
	t.Run("drift is repaired and told", func(t *testing.T) { d.drift(t) })
	t.Run("a machine cannot set the clock", func(t *testing.T) {
		if out, err := d.try("exec", "web-1", "--", "date", "-s", "2001-01-01"); err == nil {
			t.Errorf("root in a machine set the clock: %q", out)
		}
		if time.Now().Year() < 2020 {
			t.Fatal("the host's clock was changed")
		}
	})
	t.Run("a machine reboots with its disk", func(t *testing.T) { d.rebooted(t, "web", "web-1", 3) })
	d.awaitImage("web", 5*time.Minute) // Otherwise timing would decide which image the replacement boots from.
	t.Run("a killed machine is replaced under its name", func(t *testing.T) { d.replaced(t, "web", "web-2", 3) })
	t.Run("a killed server finds its machines again", func(t *testing.T) { d.adopted(t, "web", 3) })
	t.Run("shrink", func(t *testing.T) {
		d.drainQuickly()
		d.pv("scale", "web", "1")
		d.waitReady("web", 1)
		if _, ok := d.bySlot("web")["web-1"]; !ok {
			t.Errorf("web-1 should have stayed: %v", d.machines("web"))
		}
	})
	t.Run("delete", func(t *testing.T) {
		d.pv("delete", "pool", "web", "--yes", "--wait")
		if left, err := filepath.Glob("/sys/fs/cgroup/*/provisionr-*" + fmt.Sprint(d.port) + "*/m-*"); err != nil || len(left) != 0 {
			t.Errorf("cgroups are left: %v %v", left, err)
		}
		if records := d.pv("dns", "records"); strings.Contains(records, "web-1") {
			t.Errorf("names are left:\n%s", records)
		}
	})
}

// readme runs the commands with which the README makes a first pool, all but the last, which deletes it.
func (d *dev) readme(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(repo, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## A pool of your own\n")
	section, _, _ = strings.Cut(section, "\n## ")
	ran := 0
	for line := range strings.Lines(section) {
		command, _, _ := strings.Cut(line, " #")
		args, ok := strings.CutPrefix(strings.TrimRight(command, " \n"), "    provisionr ")
		if !ok || args == "dev" || strings.HasPrefix(args, "delete") {
			continue
		}
		ran++
		args = strings.ReplaceAll(args, "examples/", filepath.Join(repo, "examples")+"/")
		wanted := 0
		switch verb, _, _ := strings.Cut(args, " "); verb {
		case "plan":
			wanted = 2
		case "apply":
			args += " --yes --timeout 8m"
		}
		if code, out := d.code(strings.Fields(args)...); code != wanted {
			t.Fatalf("provisionr %s ends with %d:\n%s", args, code, out)
		}
	}
	if ran < 7 {
		t.Fatalf("the README has %d commands", ran)
	}
}

// fails adds a service to the ready pool that ends as soon as it has started, looks into that as the manual says, and
// takes it away again.
func (d *dev) fails(t *testing.T) {
	bad := strings.Replace(fmt.Sprintf(web, 3), "    - name: nginx\n", "    - name: nginx\n    - {name: app, content: \"[Service]\\nExecStart=/bin/false\\n\"}\n", 1)
	out, err := d.try("apply", "-f", d.manifest(bad), "--yes", "--timeout", "2m")
	if err == nil || strings.Contains(out, "pool web is ready") || !strings.Contains(out, "app.service") {
		t.Errorf("%v, without the reason or ready all the same:\n%s", err, out)
	}
	d.followPage(t, "how-to/troubleshooting.md", strings.NewReplacer())
	d.pv("apply", "-f", d.manifest(fmt.Sprintf(web, 3)), "--yes", "--timeout", "2m")
}

// proven fails the test unless the pool's newest proofs all hold.
func (d *dev) proven(pool string) {
	d.t.Helper()
	d.eventually("every proof of "+pool+" holds", time.Minute, func() error {
		if table, err := d.try("verify", pool); err != nil {
			return fmt.Errorf("%w\n%s", err, table)
		}
		return nil
	})
	var matrix any
	if err := json.Unmarshal([]byte(d.pv("verify", pool, "-o", "json")), &matrix); err != nil {
		d.t.Errorf("verify -o json is not JSON: %v", err)
	}
}

func (d *dev) resolves(t *testing.T, pool string) {
	s := d.settings()
	dig := func(args ...string) string {
		return output(t, "dig", append([]string{"+short", "+time=2", "-p", s["DNS_PORT"], "@" + s["DNS_ADDRESS"]}, args...)...)
	}
	for _, m := range d.machines(pool) {
		for _, protocol := range []string{"+notcp", "+tcp"} {
			if got := dig(protocol, m.Spec.Fqdn, "A"); got != m.Status.Address {
				t.Errorf("%s %s A is %q, want %s", protocol, m.Spec.Fqdn, got, m.Status.Address)
			}
			if got := dig(protocol, "-x", m.Status.Address); got != m.Spec.Fqdn+"." {
				t.Errorf("%s PTR of %s is %q, want %s", protocol, m.Status.Address, got, m.Spec.Fqdn)
			}
		}
	}
}

func (d *dev) drift(t *testing.T) {
	page := "/var/www/html/index.html"
	d.pv("exec", "web-1", "--", "sh", "-c", "echo spoiled >"+page+"; nft flush ruleset; systemctl stop nginx")
	d.eventually("the page, the firewall and the service are as desired", 2*time.Minute, func() error {
		got, err := d.try("exec", "web-1", "--", "sh", "-c", "cat "+page+"; nft list table inet provisionr; systemctl is-active nginx")
		if err != nil || strings.Contains(got, "spoiled") {
			return fmt.Errorf("%q %w", got, err)
		}
		return nil
	})
	d.eventually("an event tells of the drift", time.Minute, func() error {
		if events := d.pv("events"); !strings.Contains(events, page) {
			return errors.New(events)
		}
		return nil
	})
}

// initOf returns the process id of a machine's init: in the machine's cgroup, it is the one whose id in there is 1.
func initOf(t testing.TB, machineID string) int {
	t.Helper()
	pid := findInit(machineID)
	if pid == 0 {
		t.Fatalf("machine %s has no init", machineID)
	}
	return pid
}

// findInit is like initOf, but returns 0 while the machine is down.
func findInit(machineID string) (pid int) {
	for _, pattern := range []string{"/sys/fs/cgroup/provisionr-*/", "/sys/fs/cgroup/unified/provisionr-*/"} {
		dirs, _ := filepath.Glob(pattern + machineID)
		for _, dir := range dirs {
			_ = filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
				if err != nil || e.Name() != "cgroup.procs" {
					return nil
				}
				data, _ := os.ReadFile(path)
				for _, id := range strings.Fields(string(data)) {
					status, _ := os.ReadFile("/proc/" + id + "/status")
					if _, ids, ok := strings.Cut(string(status), "\nNSpid:"); ok {
						ids, _, _ = strings.Cut(ids, "\n")
						if all := strings.Fields(ids); len(all) > 1 && all[len(all)-1] == "1" {
							pid, _ = strconv.Atoi(id)
						}
					}
				}
				return nil
			})
		}
	}
	return pid
}

// rebooted has a machine boot again: it is the same one, with what is on its disk.
func (d *dev) rebooted(t *testing.T, pool, slot string, size int) {
	before := d.bySlot(pool)[slot].Metadata.Name
	d.pv("exec", slot, "--", "sh", "-c", "echo kept >/root/kept; touch /run/before")
	d.pv(doctest.Args(t, "explanation/repair.md: machine reboot", "NAME", slot)...)
	d.eventually(slot+" has booted with its disk", 2*time.Minute, func() error {
		out, err := d.try("exec", slot, "--", "sh", "-c", "test ! -e /run/before && cat /root/kept")
		if err != nil || out != "kept\n" {
			return fmt.Errorf("%q %w", out, err)
		}
		return nil
	})
	d.waitReady(pool, size)
	if after := d.bySlot(pool)[slot].Metadata.Name; after != before {
		t.Errorf("%s was %s and is %s", slot, before, after)
	}
}

func (d *dev) replaced(t *testing.T, pool, slot string, size int) {
	before := d.bySlot(pool)[slot]
	if err := syscall.Kill(initOf(t, before.Metadata.Name), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	d.awaitAnother(before, 3*time.Minute)
	d.waitReady(pool, size)
	d.resolves(t, pool)
}

// awaitAnother waits until a machine's slot has another one.
func (d *dev) awaitAnother(old machine, within time.Duration) {
	d.t.Helper()
	d.eventually(old.Spec.Slot+" is another machine", within, func() error {
		now := d.bySlot(old.Spec.Pool)[old.Spec.Slot]
		if now.Metadata.Name == "" || now.Metadata.Name == old.Metadata.Name {
			return fmt.Errorf("it is %s, %s: %s", now.Metadata.Name, now.Status.Phase, now.Status.Reason)
		}
		return nil
	})
}

func (d *dev) adopted(t *testing.T, pool string, size int) {
	ids := func() []string {
		var all []string
		for _, m := range d.machines(pool) {
			all = append(all, m.Metadata.Name)
		}
		slices.Sort(all)
		return all
	}
	before := ids()
	d.kill()
	d.start()
	d.waitReady(pool, size)
	if after := ids(); !slices.Equal(before, after) {
		t.Errorf("the machines were %v and are %v", before, after)
	}
	d.proven(pool)
}
