package sysctl

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func machine(t *testing.T, live map[string]string) (*host.Host, *hosttest.Commands) {
	h, c, _ := hosttest.New(t)
	for name, value := range live {
		on := filepath.Join(h.Root, "proc/sys", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(on), 0o755), os.WriteFile(on, []byte(value), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return &h, c
}

// state returns a desired state with the given kernel parameters. sharedKernel is true for a container.
func state(sharedKernel bool, want map[string]string) *desired.State {
	return &desired.State{Machine: &agentv1.MachineComponent{SharedKernel: sharedKernel}, Pool: &agentv1.PoolComponent{Sysctl: want}}
}

func read(t *testing.T, h *host.Host, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(h.Root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestLiveValuesAreWatched(t *testing.T) {
	h, _ := machine(t, map[string]string{"net/a/x": "0", "net/b/x": "0", "net/b/y": "0"})
	var got []string
	for _, trigger := range converge.Triggers(New(state(false, map[string]string{"net.*.x": "1", "vm.later": "1"}), h)) {
		got = append(got, trigger.Name)
	}
	if want := confPath + " /proc/sys/net/a/x /proc/sys/net/b/x /proc/sys/vm/later"; strings.Join(got, " ") != want {
		t.Errorf("watched %v, want %s", got, want)
	}
}

func TestConverge(t *testing.T) {
	h, c := machine(t, map[string]string{
		"vm/swappiness": "60\n", "net/ipv4/tcp_rmem": "4096\t131072\t6291456\n", "kernel/x": "16\n",
		"net/ipv4/conf/eth0.5/rp_filter": "2\n", "net/ipv4/conf/all/rp_filter": "1\n",
	})
	// tcp_rmem and kernel.x differ only in notation. The exact name for eth0.5 overrides the pattern.
	want := map[string]string{
		"vm.swappiness": "1", "net.ipv4.tcp_rmem": "4096 131072 6291456", "kernel.x": "0x10", "net.ipv4.conf.*.rp_filter": "1",
		"net.ipv4.conf.eth0/5.rp_filter": "0",
	}
	list := New(state(false, want), h)
	if len(list) != 1 {
		t.Fatalf("%d resources, want 1", len(list))
	}
	d, err := list[0].Check(t.Context())
	if err != nil || !strings.Contains(d.Diff, "vm/swappiness:\n-60\n+1") || !strings.Contains(d.Diff, "eth0.5/rp_filter:\n-2\n+0") || strings.Contains(d.Diff, "tcp_rmem:") || strings.Contains(d.Diff, "kernel/x:") {
		t.Errorf("Check = %q, %v, want only swappiness and eth0.5/rp_filter to differ", d.Diff, err)
	}
	if err := list[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d, err := list[0].Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
	}
	if got := read(t, h, confPath); !strings.Contains(got, "vm.swappiness = 1\n") {
		t.Errorf("file: %q, want vm.swappiness = 1", got)
	}
	if err := os.WriteFile(filepath.Join(h.Root, "proc/sys/vm/swappiness"), []byte("99\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if d, err := list[0].Check(t.Context()); err != nil || d.Diff != "vm/swappiness:\n-99\n+1" {
		t.Errorf("drift: %q, %v, want swappiness 99 instead of 1", d.Diff, err)
	}
	// Removing the parameters deletes the file and restores the original values, except a value that somebody else has changed.
	r := New(state(false, nil), h)[0]
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("without any: %q, %v", d.Diff, err)
	}
	if now, eth := read(t, h, "proc/sys/vm/swappiness"), read(t, h, "proc/sys/net/ipv4/conf/eth0.5/rp_filter"); now != "99\n" || eth != "2" {
		t.Errorf("swappiness = %q, rp_filter = %q, want 99 and 2", now, eth)
	}
	if len(c.Lines()) > 0 {
		t.Errorf("ran %q, want no commands", c.Lines())
	}
}

func TestUnknownParameterDoesNotBlockOthers(t *testing.T) {
	h, _ := machine(t, map[string]string{"vm/swappiness": "60\n"})
	r := New(state(false, map[string]string{"vm.nothing": "1", "vm.swappiness": "1"}), h)[0]
	if d, err := r.Check(t.Context()); err != nil || !strings.Contains(d.Diff, "vm.nothing: the kernel has no such parameter") {
		t.Errorf("check: %q, %v", d.Diff, err)
	}
	if err := r.Apply(t.Context()); !errs.Is(err, errs.NotFound) {
		t.Errorf("apply: %v, want NotFound", err)
	}
	if got := read(t, h, "proc/sys/vm/swappiness"); got != "1" {
		t.Errorf("the other parameter was not set: %q", got)
	}
}

// A container can set only net.* parameters.
func TestSharedKernel(t *testing.T) {
	h, _ := machine(t, map[string]string{"vm/swappiness": "60\n", "net/core/somaxconn": "128\n"})
	list := New(state(true, map[string]string{"vm.swappiness": "1", "net.core.somaxconn": "4096", "net/core/somaxconn": "4096"}), h)
	if len(list) != 2 || list[0].Name() != "sysctl/vm.swappiness" {
		t.Fatalf("resources %v", list)
	}
	if _, err := list[0].Check(t.Context()); !errs.Is(err, errs.Unsupported) || !strings.Contains(errs.HintOf(err), "qemu") {
		t.Errorf("vm.swappiness: %v, want Unsupported with a hint about qemu", err)
	}
	if err := list[0].Apply(t.Context()); !errs.Is(err, errs.Unsupported) {
		t.Errorf("vm.swappiness: %v, want Unsupported", err)
	}
	if err := list[1].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := read(t, h, confPath); strings.Contains(got, "vm.") {
		t.Errorf("file: %q, want no vm.* parameter", got)
	}
	if got := read(t, h, "proc/sys/vm/swappiness"); got != "60\n" {
		t.Errorf("the host's value became %q", got)
	}
	if list[1].Traits().Triggers[0].Name != confPath {
		t.Error("want the configuration file as the first trigger")
	}
}

func TestPath(t *testing.T) {
	for name, want := range map[string]string{
		"vm.swappiness": "vm/swappiness", "net/ipv4/conf/eth0.5/x": "net/ipv4/conf/eth0.5/x", "net.ipv4.conf.eth0/5.x": "net/ipv4/conf/eth0.5/x", "plain": "plain",
		"net/../vm/x": "vm/x",
	} {
		if got := (parameter{name: name}).path(); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
}
