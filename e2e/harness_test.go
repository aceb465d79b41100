//go:build machine

package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// repo is the root of the checkout; the binaries are in its bin/.
var repo = func() string {
	dir, err := filepath.Abs("..")
	if err != nil {
		panic(err)
	}
	return dir
}()

func binary(name string) string { return filepath.Join(repo, "bin", name) }

// dev is a development cluster of one test: one `provisionr dev` process tree and its data.
type dev struct {
	t      testing.TB
	dir    string          // of the log, the context file and manifests
	disk   string          // of the data directory
	port   int             // of the first server's API
	subnet porttest.Subnet // of its machines
	second porttest.Subnet // for a network that a test adds
	system system          // of its machines, where it is not the one that manifests say
	server string          // its program; default: the checkout's
	args   []string
	cmd    *exec.Cmd
	exited chan error

	// plainQemu has the server run QEMU as it does for users, without the speed-up of testdata/emulator.
	plainQemu bool
}

// newDev reserves directories, subnets and the ports of three servers for a cluster.
func newDev(t testing.TB) *dev {
	t.Helper()
	port := porttest.Reserve(t, 1, 2, 10, 11, 12, 20, 21, 22, 50, 1050, 2050)
	dir := t.TempDir()
	return &dev{t: t, dir: dir, disk: dir, port: int(port), subnet: porttest.ReserveSubnet(t), second: porttest.ReserveSubnet(t)}
}

// own are the flags of `dev` that keep the cluster apart from others.
func (d *dev) own() []string {
	return []string{"--name", "e2e-" + fmt.Sprint(d.port), "--data", d.data(), "--cidr", d.subnet.CIDR(), "--port", fmt.Sprint(d.port)}
}

// startDev starts a cluster with its own data, context file, ports and network, and removes it all when the test ends.
func startDev(t testing.TB, args ...string) *dev {
	t.Helper()
	return startDevOn(t, "", args...)
}

// startDevOn is startDev with the data below a directory of the test's choice; "" is one of its own.
func startDevOn(t testing.TB, disk string, args ...string) *dev {
	t.Helper()
	d := newDev(t)
	d.disk = cmp.Or(disk, d.disk)
	d.args = slices.Concat(doctest.Args(t, "tutorial/first-pool.md: dev"), d.own(), args)
	if slices.Contains(args, "--no-local") { // DNS is then on loopback, which all clusters share.
		d.args = append(d.args, "--dns-port", fmt.Sprint(d.dnsPort(1)))
	}
	d.removeIfInterrupted()
	t.Cleanup(d.down)
	d.start()
	return d
}

// system is a release of Debian.
type system struct{ release, codename string }

// of is a manifest for machines with that release.
func (s system) of(text string) string {
	if s.release == "" {
		return text
	}
	return strings.NewReplacer(`release: "12"`, `release: "`+s.release+`"`, "bookworm", s.codename).Replace(text)
}

func (d *dev) data() string { return filepath.Join(d.disk, "data") }

func (d *dev) start() {
	d.t.Helper()
	d.startUntil(filepath.Join(d.data(), "ready"))
}

// startUntil starts the server, and waits until it has written a file.
func (d *dev) startUntil(readyFile string) {
	d.t.Helper()
	_ = os.Remove(readyFile)
	log, err := os.OpenFile(filepath.Join(d.dir, "server.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		d.t.Fatal(err)
	}
	defer log.Close()
	d.cmd = exec.Command(cmp.Or(d.server, binary("provisionr")), d.args...)
	d.cmd.Env = d.env()
	if !d.plainQemu {
		d.cmd.Env = append(d.cmd.Env, "PATH="+filepath.Join(repo, "e2e", "testdata", "emulator")+":"+os.Getenv("PATH"))
	}
	d.cmd.Stdout, d.cmd.Stderr = log, log
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := d.cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	d.exited = make(chan error, 1)
	go func(cmd *exec.Cmd, exited chan<- error) { exited <- cmd.Wait() }(d.cmd, d.exited)
	// Building the root file system takes minutes where it is not cached.
	d.eventually("the server is ready", 15*time.Minute, func() error {
		select {
		case err := <-d.exited:
			d.exited <- err
			d.t.Fatalf("the server ended: %v\n%s", err, d.log())
		default:
		}
		_, err := os.Stat(readyFile)
		return err
	})
}

// kill ends the server at once, as a crash would. Its machines go on.
func (d *dev) kill() {
	d.t.Helper()
	if err := syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL); err != nil {
		d.t.Fatalf("cannot kill the server: %v", err)
	}
	<-d.exited
	d.exited <- errors.New("killed")
}

// down stops the server and has `dev down` remove everything. Leftovers are errors.
func (d *dev) down() {
	if d.t.Failed() {
		d.t.Logf("the end of the server's log:\n%s", d.log())
	}
	if d.cmd != nil {
		_ = syscall.Kill(d.cmd.Process.Pid, syscall.SIGTERM)
		select {
		case <-d.exited:
		case <-time.After(30 * time.Second):
			_ = syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL)
			<-d.exited
			d.t.Error("the server did not stop within 30 s of SIGTERM")
		}
	}
	if out, err := exec.Command(binary("provisionr"), "dev", "down", "--delete-protected", "--data", d.data()).CombinedOutput(); err != nil {
		d.t.Errorf("dev down: %v\n%s", err, out)
	}
}

func (d *dev) log() string {
	data, _ := os.ReadFile(filepath.Join(d.dir, "server.log"))
	if len(data) > 8192 {
		data = data[len(data)-8192:]
	}
	return string(data)
}

func (d *dev) env() []string {
	return append(os.Environ(), "PROVISIONR_CONFIG="+filepath.Join(d.dir, "config.yaml"), "NO_COLOR=1")
}

// pv runs the CLI and returns what it prints; a failure ends the test.
func (d *dev) pv(args ...string) string {
	d.t.Helper()
	out, err := d.try(args...)
	if err != nil {
		d.t.Fatalf("provisionr %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// try runs the CLI and returns standard output, and standard error within the error.
func (d *dev) try(args ...string) (string, error) {
	// The limit cuts no --timeout short, and comes before that of go test, which cleans nothing up.
	limit := 45 * time.Minute
	if testing.Short() {
		limit = 20 * time.Minute
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary("provisionr"), args...)
	cmd.Env = d.env()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%w: %s", err, stderr.String())
	}
	return stdout.String(), nil
}

// manifest writes a manifest file and returns its path.
func (d *dev) manifest(text string) string {
	d.t.Helper()
	path := filepath.Join(d.dir, "manifest.yaml")
	if err := os.WriteFile(path, []byte(d.system.of(text)), 0o600); err != nil {
		d.t.Fatal(err)
	}
	return path
}

// machine is what the tests read of a machine's JSON.
type machine struct {
	Metadata struct{ Name string }
	Spec     struct{ Pool, Slot, Fqdn string }
	Status   struct{ Phase, Reason, Address string }
}

func (d *dev) machines(pool string) []machine {
	d.t.Helper()
	var all []machine
	decode := json.NewDecoder(strings.NewReader(d.pv("get", "machines", "-o", "json")))
	for {
		var list struct{ Machines, Items []machine }
		var raw json.RawMessage
		if err := decode.Decode(&raw); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			d.t.Fatal(err)
		}
		if json.Unmarshal(raw, &all) == nil {
			break
		}
		if err := json.Unmarshal(raw, &list); err != nil {
			d.t.Fatal(err)
		}
		all = append(append(all, list.Machines...), list.Items...)
	}
	var of []machine
	for _, m := range all {
		if m.Spec.Pool == pool {
			of = append(of, m)
		}
	}
	return of
}

func (d *dev) bySlot(pool string) map[string]machine {
	d.t.Helper()
	slots := map[string]machine{}
	for _, m := range d.machines(pool) {
		slots[m.Spec.Slot] = m
	}
	return slots
}

// waitReady waits until the pool has exactly n machines, all ready.
func (d *dev) waitReady(pool string, n int) {
	d.t.Helper()
	d.eventually(fmt.Sprintf("pool %s has %d ready machines", pool, n), 6*time.Minute, func() error {
		ms := d.machines(pool)
		for _, m := range ms {
			if !strings.EqualFold(strings.TrimPrefix(m.Status.Phase, "PHASE_"), "ready") {
				return fmt.Errorf("%s is %s: %s", m.Spec.Slot, m.Status.Phase, m.Status.Reason)
			}
		}
		if len(ms) != n {
			return fmt.Errorf("it has %d", len(ms))
		}
		return nil
	})
}

// eventually polls until f returns nil; the last error is reported at the deadline. Most polls start the CLI, which takes processor
// time from the machines, so they slow down as the wait grows.
func (d *dev) eventually(what string, within time.Duration, f func() error) {
	d.t.Helper()
	start := time.Now()
	for pause := 100 * time.Millisecond; ; pause = min(pause*5/4, max(1500*time.Millisecond, time.Since(start)/30)) {
		err := f()
		if err == nil {
			return
		}
		if time.Since(start) > within {
			d.t.Fatalf("not so within %s: %s: %v", within, what, err)
		}
		select {
		case <-time.After(min(pause, within-time.Since(start)+1500*time.Millisecond)):
		case <-d.t.Context().Done():
			d.t.Fatal(d.t.Context().Err())
		}
	}
}

// output runs a command of the host.
func output(t testing.TB, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// settings reads the KEY=VALUE lines of the cluster's dev.env.
func (d *dev) settings() map[string]string {
	d.t.Helper()
	f, err := os.Open(filepath.Join(d.data(), "dev.env"))
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	values := map[string]string{}
	for s := bufio.NewScanner(f); s.Scan(); {
		if k, v, ok := strings.Cut(s.Text(), "="); ok {
			values[k] = strings.Trim(v, `'"`)
		}
	}
	return values
}

// result prints a measurement beside its goal, which is an upper bound.
func result(name string, value float64, unit string, goal float64) {
	verdict := "ok"
	if value > goal {
		verdict = "short"
	}
	fmt.Printf("RESULT %s %.3f %s goal %g %s\n", name, value, unit, goal, verdict)
}

// drainQuickly gives the default zone a TTL of one second, which is how long a leaving machine then waits for its clients.
func (d *dev) drainQuickly() {
	const zone = "apiVersion: provisionr/v1\nkind: Zone\nmetadata: {name: default}\nspec: {domain: %s, ttl: 1}\n"
	d.pv("apply", "-f", d.manifest(fmt.Sprintf(zone, d.settings()["DOMAIN"])), "--yes")
}
