package swap

import (
	"errors"
	"fmt"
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

const swapsHead = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n"

type machine struct {
	*testing.T
	host     host.Host
	commands *hosttest.Commands
	units    *hosttest.Units
}

// newMachine returns a fake host with an inactive swap unit, and with fakes of mkswap and swapoff.
func newMachine(t *testing.T, unit string) *machine {
	h, c, u := hosttest.New(t)
	m := &machine{t, h, c, u}
	m.write("proc/swaps", swapsHead)
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
	c.On("mkswap", func(call hosttest.Call) (host.Result, error) {
		f, err := os.OpenFile(filepath.Join(h.Root, strings.Fields(call.Line)[1]), os.O_WRONLY, 0)
		if err != nil {
			return host.Result{}, err
		}
		_, err = f.WriteAt([]byte(signature), 4096-int64(len(signature)))
		return host.Result{}, errors.Join(err, f.Close())
	})
	c.On("swapoff", func(hosttest.Call) (host.Result, error) {
		m.write("proc/swaps", swapsHead)
		return host.Result{}, nil
	})
	return m
}

func (m *machine) write(name, content string) {
	m.Helper()
	hosttest.Write(m, m.host, name, content)
}

func (m *machine) resource(want *agentv1.Swap) converge.Resource {
	return New(&desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Swap: want}}, &m.host)[0]
}

func (m *machine) check(r converge.Resource) string {
	m.Helper()
	d, err := r.Check(m.Context())
	if err != nil {
		m.Fatal(err)
	}
	return d.Diff
}

func (m *machine) setActiveSwap(path string, mib int) {
	m.write("proc/swaps", swapsHead+fmt.Sprintf("%s file\t%d\t0\t-2\n", path, mib<<10-4))
}

func TestSwapFileIsCreatedResizedAndRepaired(t *testing.T) {
	m := newMachine(t, "srv-swap.swap")
	for _, size := range []uint32{2, 1} {
		r := m.resource(&agentv1.Swap{SizeMib: size, Path: "/srv/swap"})
		if m.check(r) == "" {
			t.Error("no diff before Apply, want one")
		}
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.setActiveSwap("/srv/swap", int(size))
		if d := m.check(r); d != "" {
			t.Errorf("diff after Apply = %q, want none", d)
		}
		if st, err := os.Stat(filepath.Join(m.host.Root, "srv/swap")); err != nil || st.Size() != int64(size)<<20 || st.Mode() != 0o600 {
			t.Errorf("file %v, %v, want %d MiB and mode 0600", st, err, size)
		}
	}
	want := "mkswap /srv/.swap.provisionr; swapoff /srv/swap; mkswap /srv/.swap.provisionr"
	if got := strings.Join(m.commands.Lines(), "; "); got != want {
		t.Errorf("ran %q, want %q", got, want)
	}
	if got := strings.Join(m.units.Log(), ", "); got != "daemon-reload, enable srv-swap.swap, start srv-swap.swap, daemon-reload, start srv-swap.swap" {
		t.Errorf("jobs = %q, want the unit enabled once and started twice", got)
	}
	// Drift: the mode, and a swapoff by hand.
	r := m.resource(&agentv1.Swap{SizeMib: 1, Path: "/srv/swap"})
	m.write("proc/swaps", swapsHead)
	if err := os.Chmod(filepath.Join(m.host.Root, "srv/swap"), 0o644); err != nil {
		t.Fatal(err)
	}
	if d := m.check(r); d != "/srv/swap: mode 0644, wanted 0600\nis not active" {
		t.Errorf("drift: %q, want a wrong mode and an inactive file", d)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.setActiveSwap("/srv/swap", 1)
	if d := m.check(r); d != "" {
		t.Errorf("diff after Apply = %q, want none", d)
	}
}

// Safeguard: A swap file never overwrites another kind of file.
func TestWhatIsNoSwapFileIsLeftAlone(t *testing.T) {
	m := newMachine(t, "swapfile.swap")
	m.write("swapfile", "precious")
	r := m.resource(&agentv1.Swap{SizeMib: 1})
	if _, err := r.Check(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("check: %v, want Conflict", err)
	}
	if err := r.Apply(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("apply: %v, want Conflict", err)
	}
	if b, err := os.ReadFile(filepath.Join(m.host.Root, "swapfile")); err != nil || string(b) != "precious" {
		t.Errorf("file = %q, %v, want it unchanged", b, err)
	}
}

func TestMkswapThatFailsLeavesNothing(t *testing.T) {
	m := newMachine(t, "swapfile.swap")
	m.commands.Fail("mkswap", 1, "bad")
	if err := m.resource(&agentv1.Swap{SizeMib: 1}).Apply(t.Context()); err == nil || !strings.Contains(err.Error(), "bad") {
		t.Errorf("Apply = %v, want mkswap's error", err)
	}
	for _, name := range []string{"swapfile", ".swapfile.provisionr"} {
		if _, err := os.Stat(filepath.Join(m.host.Root, name)); !os.IsNotExist(err) {
			t.Errorf("%s: %v, want no file", name, err)
		}
	}
	if err := m.resource(&agentv1.Swap{SizeMib: 1 << 20}).Apply(t.Context()); !errs.Is(err, errs.Exhausted) {
		t.Errorf("a file of 1 TiB: %v, want Exhausted", err)
	}
}

func TestSwapIsDisabledAndRestored(t *testing.T) {
	m := newMachine(t, "swapfile.swap")
	m.write("etc/fstab", "UUID=1 / ext4 defaults 0 1\n/swapfile none swap sw 0 0\n")
	m.write("etc/systemd/system/swapfile.swap", unitHead+"\n[Swap]\nWhat=/swapfile\n")
	m.write("swapfile", strings.Repeat("x", 4096-len(signature))+signature)
	if err := os.Chmod(filepath.Join(m.host.Root, "etc/fstab"), 0o604); err != nil {
		t.Fatal(err)
	}
	m.write("etc/systemd/system/other.swap", "[Swap]\n")
	m.setActiveSwap("/swapfile", 1)
	r := m.resource(&agentv1.Swap{})
	if d := m.check(r); !strings.Contains(d, "swaps to /swapfile, wanted none") || !strings.Contains(d, "+#provisionr# /swapfile none swap sw 0 0") {
		t.Errorf("diff = %q, want the active area and its fstab line", d)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d := m.check(r); d != "" {
		t.Errorf("diff after Apply = %q, want none", d)
	}
	if got := strings.Join(m.commands.Lines(), "; "); got != "swapoff /swapfile" {
		t.Errorf("ran %q, want only swapoff", got)
	}
	if _, err := os.Stat(filepath.Join(m.host.Root, "etc/systemd/system/other.swap")); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(m.host.Root, "etc/systemd/system/swapfile.swap")); !os.IsNotExist(err) {
		t.Errorf("our unit: %v, want it removed", err)
	}
	// The swap file stays, because its fstab entry shows that it predates the agent.
	if _, err := os.Stat(filepath.Join(m.host.Root, "swapfile")); err != nil {
		t.Error(err)
	}
	// Removing the setting restores the system's own swap.
	m.commands.Answer("swapon", "")
	r = m.resource(nil)
	if d := m.check(r); !strings.Contains(d, "wanted restored") {
		t.Errorf("diff = %q, want fstab to be restored", d)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	table := filepath.Join(m.host.Root, "etc/fstab")
	if b, err := os.ReadFile(table); err != nil || string(b) != "UUID=1 / ext4 defaults 0 1\n/swapfile none swap sw 0 0\n" || m.check(r) != "" {
		t.Errorf("fstab = %q, %v, want the original", b, err)
	}
	if st, err := os.Stat(table); err != nil || st.Mode() != 0o604 {
		t.Errorf("fstab has mode %v, %v, want 0604", st.Mode(), err)
	}
}

func TestAFileThatIsNoLongerWantedGoes(t *testing.T) {
	for name, want := range map[string]*agentv1.Swap{"another path": {SizeMib: 1, Path: "/srv/swap"}, "none of ours": nil} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, "swapfile.swap")
			m.units.Set("srv-swap.swap", host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
			if err := m.resource(&agentv1.Swap{SizeMib: 1}).Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			m.setActiveSwap("/swapfile", 1)
			m.write("etc/systemd/system/data-swap.swap", unitHead+"\n[Swap]\nWhat=/data/precious\n")
			m.write("data/precious", "not a swap file")
			list := New(&desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Swap: want}}, &m.host)
			r := list[len(list)-1]
			if d := m.check(r); d != "swap files that are not wanted: data-swap.swap, swapfile.swap" {
				t.Errorf("diff = %q, want both unwanted units", d)
			}
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d := m.check(r); d != "" {
				t.Errorf("diff after Apply = %q, want none", d)
			}
			if _, err := os.Stat(filepath.Join(m.host.Root, "swapfile")); !os.IsNotExist(err) {
				t.Error(err)
			}
			if _, err := os.Stat(filepath.Join(m.host.Root, "data/precious")); err != nil {
				t.Error(err)
			}
			if got := strings.Join(m.units.Log(), ", "); !strings.Contains(got, "stop swapfile.swap, disable swapfile.swap, daemon-reload") {
				t.Errorf("jobs = %q, want swapfile.swap stopped and disabled", got)
			}
		})
	}
}

func TestFillMakesNoHoles(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := fill(t.Context(), f, block+5); err != nil {
		t.Fatal(err)
	}
	if st, err := f.Stat(); err != nil || st.Size() != block+5 {
		t.Errorf("%d octets, %v", st.Size(), err)
	}
}

func TestContainerFailsOnlyIfSwapIsSet(t *testing.T) {
	h, _, _ := hosttest.New(t)
	s := &desired.State{Machine: &agentv1.MachineComponent{SharedKernel: true}, Pool: &agentv1.PoolComponent{Swap: &agentv1.Swap{}}}
	if _, err := New(s, &h)[0].Check(t.Context()); !errs.Is(err, errs.Unsupported) {
		t.Errorf("got %v, want Unsupported", err)
	}
	s.Pool.Swap = nil
	if list := New(s, &h); len(list) > 0 {
		t.Errorf("%d resources, want none", len(list))
	}
}

func TestTheFileIsLabelledBeforeMkswapOpensIt(t *testing.T) {
	m := newMachine(t, "swapfile.swap")
	hosttest.EnableSELinux(t, m.host, m.commands)
	err := m.resource(&agentv1.Swap{SizeMib: 1}).Apply(t.Context())
	if got := strings.Join(m.commands.Lines(), "; "); err != nil || !strings.Contains(got, "swapfile_t /.swapfile.provisionr; mkswap") {
		t.Errorf("ran %q: %v, want the label set before mkswap", got, err)
	}
}

func TestEarlyBootDoesNotWaitForSwapOnALateMount(t *testing.T) {
	m := newMachine(t, "mnt-swapfile.swap")
	m.write("etc/fstab", "/dev/sdb1 /mnt auto nofail,_netdev 0 2\n")
	if err := m.resource(&agentv1.Swap{Path: "/mnt/swapfile", SizeMib: 1}).Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if unit, err := m.host.ReadFile(unitDir + "mnt-swapfile.swap"); err != nil || !strings.Contains(string(unit), "DefaultDependencies=no") {
		t.Errorf("got the unit %q, %v, want DefaultDependencies=no", unit, err)
	}
}
