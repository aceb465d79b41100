package hosts

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const originalHosts = "127.0.0.1\tlocalhost\n127.0.1.1\tshop.example.com shop\n# Ours\n10.9.9.8 old\n10.9.9.9 db\n"

// applyAll applies the host name and /etc/hosts of the machine zk-1. With keepHostname, the machine is to have its original host name.
func applyAll(t *testing.T, h *host.Host, keepHostname bool) {
	t.Helper()
	s := &desired.State{
		Machine: &agentv1.MachineComponent{Name: "zk-1", Fqdn: "zk-1.example.internal", Address: "10.0.0.7"},
		Pool:    &agentv1.PoolComponent{KeepHostname: keepHostname},
	}
	if _, err := resource.Unlist(New)(t.Context(), s, h); err != nil {
		t.Fatal(err)
	}
}

// newRenamedHost returns a fake host that the agent has renamed to zk-1. Its original name was "running" in the kernel and "static" in
// /etc/hostname.
func newRenamedHost(t *testing.T) *host.Host {
	h, _, _ := hosttest.New(t)
	for name, content := range map[string]string{kernelName: "running\n", namePath: "static\n", hostsPath: originalHosts} {
		hosttest.Write(t, h, name, content)
	}
	applyAll(t, &h, false)
	return &h
}

func contentOf(h *host.Host, names ...string) (all string) {
	for _, name := range names {
		content, _ := h.ReadFile(name)
		all += string(content)
	}
	return all
}

// Safeguard: Leaving keeps the edits that others made to /etc/hosts after the adoption.
func TestLeaveKeepsLaterEdits(t *testing.T) {
	h := newRenamedHost(t)
	// Somebody deletes the entry "old" and adds "new". leave, which runs when the agent is uninstalled, must restore the original names
	// and file with those two edits, and be idempotent.
	hosttest.Write(t, *h, hostsPath, managedSection+"10.9.9.9 db\n10.9.9.7 new\n")
	want := strings.Replace(originalHosts, "10.9.9.8 old\n", "", 1) + "10.9.9.7 new\nstatic\nrunning"
	for range 2 {
		note, err := leave(t.Context(), nil, h)
		if got := contentOf(h, hostsPath, namePath, kernelName); got != want || note != "" || err != nil {
			t.Errorf("leave = %q, %v, want no note or error; files:\n%s\nwant:\n%s", note, err, got, want)
		}
	}
}

func TestKeepHostnameAfterRenaming(t *testing.T) {
	h := newRenamedHost(t)
	applyAll(t, h, true)
	got := contentOf(h, hostsPath, namePath, kernelName)
	for _, want := range []string{"10.0.0.7 zk-1.example.internal\n", "shop.example.com shop\n", "static\nrunning"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

// If nobody edits the managed /etc/hosts, restoring it yields exactly the original.
func FuzzUneditedHostsComeBack(f *testing.F) {
	f.Add(originalHosts, true)
	f.Add("10.0.0.7 www \r\n 10.1.1.1 a", false)
	f.Fuzz(func(t *testing.T, original string, keepHostname bool) {
		name := "zk-1"
		if keepHostname {
			name = ""
		}
		now := render(original, "10.0.0.7", "zk-1.example.internal", name)
		if got := string(withEdits(original, string(now))); got != original {
			t.Errorf("%q became %q", original, got)
		}
	})
}
