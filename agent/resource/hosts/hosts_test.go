package hosts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const managedSection = `# Managed by provisionr-agent.
127.0.0.1 localhost
10.0.0.7 zk-1.example.internal zk-1

::1 localhost ip6-localhost ip6-loopback
ff02::1 ip6-allnodes
ff02::2 ip6-allrouters
` + marker + "\n"

// render rewrites /etc/hosts (now) for the machine zk-1 at 10.0.0.7. The agent owns everything above the marker line. Other entries are
// preserved below it, except for distributions' defaults and mappings of the machine's own names to another address.
func TestRender(t *testing.T) {
	for _, c := range []struct{ name, now, want string }{
		{"empty", "", managedSection},
		{"debian's", "127.0.0.1\tlocalhost\n127.0.1.1\tzk-1.example.internal zk-1\n# The following\n::1 localhost ip6-localhost ip6-loopback\nfe00::0 ip6-localnet\n", managedSection},
		{"foreign lines of a new machine", "127.0.0.1 localhost\n10.9.9.9 db # the old one\n", managedSection + "10.9.9.9 db # the old one\n"},
		{"below the marker", managedSection + "# mine\n10.9.9.9 db\n\n127.0.1.1 other\n10.0.0.7 again\n1.2.3.4 zk-1\n",
			managedSection + "# mine\n10.9.9.9 db\n\n127.0.1.1 other\n10.0.0.7 again\n"},
		{"aliases", "10.0.0.7\tapi\n127.0.1.1 zk-1 shop # ours\n", managedSection + "10.0.0.7\tapi\n127.0.1.1 shop # ours\n"},
		{"a line that agrees", managedSection + "10.0.0.7 zk-1.c.internal zk-1  # Google\n",
			managedSection + "10.0.0.7 zk-1.c.internal zk-1  # Google\n"},
		{"an alias on the agent's line", strings.Replace(managedSection, " zk-1\n", " zk-1 api\n", 1), managedSection + "10.0.0.7 api\n"},
		{"above the marker", "6.6.6.6 evil\n" + managedSection + "10.9.9.9 db\n", managedSection + "10.9.9.9 db\n"},
		{"another address before", strings.ReplaceAll(managedSection, "10.0.0.7", "10.0.0.8") + "10.9.9.9 db\n", managedSection + "10.9.9.9 db\n"},
	} {
		if diff := cmp.Diff(c.want, string(render(c.now, "10.0.0.7", "zk-1.example.internal", "zk-1"))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestRenderIsStable(t *testing.T) {
	line := rapid.StringMatching(`([0-9.:a-f]{0,9}[ \t]+(localhost|zk-1|db|ip6-allnodes)( #x)?|# [a-z]*|)`)
	rapid.Check(t, func(t *rapid.T) {
		now := strings.Join(rapid.SliceOfN(line, 0, 12).Draw(t, "lines"), "\n")
		once := render(now, "10.0.0.7", "zk-1.example.internal", "zk-1")
		if twice := render(string(once), "10.0.0.7", "zk-1.example.internal", "zk-1"); string(twice) != string(once) {
			t.Fatalf("rendered again:\n%s\nfirst:\n%s", twice, once)
		}
	})
}

func TestConverge(t *testing.T) {
	h, _, _ := hosttest.New(t)
	kernel := filepath.Join(h.Root, kernelName)
	if err := os.MkdirAll(filepath.Dir(kernel), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(kernel, []byte("debian\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	s := &desired.State{Machine: &agentv1.MachineComponent{Name: "zk-1", Fqdn: "zk-1.example.internal", Address: "10.0.0.7"}}
	for _, r := range New(s, &h) {
		if d, err := r.Check(t.Context()); err != nil || d.Empty() {
			t.Errorf("%s before Apply: %q, %v, want a diff", r.Name(), d.Diff, err)
		}
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("%s after Apply: %q, %v, want no diff", r.Name(), d.Diff, err)
		}
	}
	if b, err := os.ReadFile(kernel); err != nil || string(b) != "zk-1" {
		t.Errorf("kernel's name is %q, %v, want zk-1", b, err)
	}
}

func TestNoAddressYet(t *testing.T) {
	h, _, _ := hosttest.New(t)
	r := New(&desired.State{Machine: &agentv1.MachineComponent{Name: "zk-1"}}, &h)[1]
	if _, err := r.Check(t.Context()); err == nil {
		t.Error("Check succeeded for a machine without an address, want an error")
	}
}

func TestLargeFileIsNotTruncated(t *testing.T) {
	h, _, _ := hosttest.New(t)
	large := managedSection + strings.Repeat("0.0.0.0 ads.example\n", maxHosts/10)
	hosttest.Write(t, h, hostsPath, large)
	if err := (&hostsFile{host: &h, name: "zk-1", address: "10.0.0.7"}).Apply(t.Context()); err == nil {
		t.Error("Apply succeeded on an oversized file, want an error")
	}
	if now, err := h.ReadFile(hostsPath); err != nil || string(now) != large {
		t.Errorf("%d of %d bytes are left: %v", len(now), len(large), err)
	}
}
