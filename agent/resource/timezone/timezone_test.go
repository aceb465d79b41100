package timezone_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/timezone"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func state(distribution, zone string) *desired.State {
	return &desired.State{
		Machine: &agentv1.MachineComponent{Os: &agentv1.OperatingSystem{Distribution: distribution}, SharedKernel: true},
		Pool:    &agentv1.PoolComponent{Timezone: zone},
	}
}

func TestConverge(t *testing.T) {
	for _, distribution := range []string{"debian", "ubuntu", "fedora"} {
		t.Run(distribution, func(t *testing.T) {
			h, c, _ := hosttest.New(t)
			onDisk := func(name string) string { return filepath.Join(h.Root, name) }
			if err := errors.Join(os.MkdirAll(onDisk("usr/share/zoneinfo/Europe"), 0o755), os.Mkdir(onDisk("etc"), 0o755),
				os.WriteFile(onDisk("usr/share/zoneinfo/Europe/Berlin"), nil, 0o644),
				os.Symlink("/usr/share/zoneinfo/Etc/UTC", onDisk("etc/localtime"))); err != nil {
				t.Fatal(err)
			}
			r := timezone.New(state(distribution, "Europe/Berlin"), &h)[0]
			if d, err := r.Check(t.Context()); err != nil || !strings.Contains(d.Diff, "-link to /usr/share/zoneinfo/Etc/UTC\n+link to /usr/share/zoneinfo/Europe/Berlin") {
				t.Errorf("Check before Apply = %q, %v, want a change from UTC to Berlin", d.Diff, err)
			}
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
			}
			if target, err := os.Readlink(onDisk("etc/localtime")); err != nil || target != "/usr/share/zoneinfo/Europe/Berlin" {
				t.Errorf("link to %q, %v, want Europe/Berlin", target, err)
			}
			if err := errors.Join(os.Remove(onDisk("etc/localtime")),
				os.Symlink("../usr/share/zoneinfo/Europe/Berlin", onDisk("etc/localtime"))); err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("with timedatectl's relative link: %q, %v, want no diff", d.Diff, err)
			}
			b, err := os.ReadFile(onDisk("etc/timezone"))
			if has := err == nil && string(b) == "Europe/Berlin\n"; has != (distribution != "fedora") {
				t.Errorf("/etc/timezone: %q, %v, want the zone, except on Fedora", b, err)
			}
			if len(r.Traits().Triggers) == 0 {
				t.Error("no trigger")
			}
			if len(c.Lines()) > 0 {
				t.Errorf("ran %q, want no commands", c.Lines())
			}
		})
	}
}

func TestZoneThatDoesNotExist(t *testing.T) {
	h, _, _ := hosttest.New(t)
	if err := timezone.New(state("debian", "Mars/Olympus"), &h)[0].Apply(t.Context()); !errs.Is(err, errs.NotFound) || errs.HintOf(err) == "" {
		t.Errorf("got %v, want NotFound with a hint", err)
	}
	if _, err := os.Lstat(filepath.Join(h.Root, "etc/localtime")); !os.IsNotExist(err) {
		t.Errorf("the link: %v, want none", err)
	}
}

func TestOriginalTimeZoneIsRestored(t *testing.T) {
	h, _, _ := hosttest.New(t)
	onDisk := func(name string) string { return filepath.Join(h.Root, name) }
	hosttest.Write(t, h, "usr/share/zoneinfo/Europe/Berlin", "")
	hosttest.Write(t, h, "etc/timezone", "Etc/UTC\n")
	if err := os.Symlink("/usr/share/zoneinfo/Etc/UTC", onDisk("etc/localtime")); err != nil {
		t.Fatal(err)
	}
	for _, zone := range []string{"", "Europe/Berlin", "", ""} {
		r := timezone.New(state("debian", zone), &h)[0]
		if d, err := r.Check(t.Context()); err != nil {
			t.Fatal(err)
		} else if !d.Empty() {
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("after %q: %q, %v", zone, d.Diff, err)
		}
		want := "Etc/UTC"
		if zone != "" {
			want = zone
		}
		target, err := os.Readlink(onDisk("etc/localtime"))
		name, err2 := os.ReadFile(onDisk("etc/timezone"))
		if err := errors.Join(err, err2); err != nil || target != "/usr/share/zoneinfo/"+want || string(name) != want+"\n" {
			t.Errorf("after %q: link to %q, name %q, %v, want %s", zone, target, name, err, want)
		}
	}
	// If an older agent set the zone without saving the original, nothing is restored.
	s := state("debian", "Europe/Berlin")
	if err := errors.Join(timezone.New(s, &h)[0].Apply(t.Context()), os.Remove(onDisk("var/lib/provisionr-agent/timezone.json")),
		timezone.Adopt(s, &h)); err != nil {
		t.Fatal(err)
	}
	if d, err := timezone.New(state("debian", ""), &h)[0].Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("set by another agent: %q, %v, want no diff", d.Diff, err)
	}
}
