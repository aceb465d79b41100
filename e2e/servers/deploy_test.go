//go:build machine

package servers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// rack is the fixture for `provisionr cluster up`: bare hosts, and this host as the operator's workstation. The workstation reaches
// s1.example.com over SSH as root, and the other hosts through s1, as a user with sudo.
type rack struct {
	*harness.Cluster // It starts no server: only its command line and context file are used.
	t                *testing.T
	hosts            map[int]*harness.UnmanagedMachine
	// program is the CLI binary that the workstation runs.
	program string
	// output accumulates the output of expectSuccess and expectRefusal.
	output string
}

func newRack(t *testing.T, owner string, size int) *rack {
	r := &rack{Cluster: harness.NewCluster(t), t: t, hosts: map[int]*harness.UnmanagedMachine{}, program: harness.Binary("provisionr")}
	network := harness.PrepareUnmanagedMachine(t, owner, "")
	harness.RunOnHost(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", r.path("key"))
	key := strings.TrimSpace(string(harness.ReadFile(t, r.path("key.pub"))))
	users := fmt.Sprintf("disable_root: false\nusers: [{name: root, ssh_authorized_keys: [%q]}, "+
		"{name: pat, shell: /bin/bash, sudo: 'ALL=(ALL) NOPASSWD:ALL', ssh_authorized_keys: [%[1]q]}]\n", key)
	for n := 1; n <= size; n++ {
		r.hosts[n] = network.BootNeighbour(t, n, users)
	}
	var config, knownHosts string
	for n, h := range r.hosts {
		h.WaitForBoot(t, r.Cluster)
		config += fmt.Sprintf("Host s%d.example.com\nHostName %s\n", n, h.Address)
		knownHosts += h.Address + " " + r.runOn(n, "echo 'echo Welcome' >~pat/.bashrc; cat /etc/ssh/ssh_host_ed25519_key.pub") + "\n"
	}
	r.save("known_hosts", knownHosts)
	r.save("ssh_config", config+"Host * !s1.example.com\nUser pat\nProxyJump s1.example.com\n"+
		fmt.Sprintf("Host *\nUser root\nBatchMode yes\nIdentityFile %s\nUserKnownHostsFile %s\n", r.path("key"), r.path("known_hosts")))
	r.writeClusterFile()
	return r
}

func (r *rack) path(name string) string { return filepath.Join(r.Dir, name) }

func (r *rack) save(name, text string) {
	if err := os.WriteFile(r.path(name), []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// writeClusterFile writes the tutorial's cluster.yaml, which lists the hosts. oldnew has pairs of texts to replace in it.
func (r *rack) writeClusterFile(oldnew ...string) {
	example := harness.CodeBlock.FindStringSubmatch(doctest.Page(r.t, "tutorial/three-servers.md"))[2]
	r.save("cluster.yaml", "sshConfig: ssh_config\n"+strings.NewReplacer(oldnew...).Replace(example))
}

func (r *rack) runOn(n int, line string) string {
	r.t.Helper()
	return r.hosts[n].Shell(r.t, line)
}

// These refer to commands in the manual, by page and the start of the command.
const (
	clusterUp   = "tutorial/three-servers.md: cluster up -f"
	clusterDown = "how-to/servers/members.md: cluster down"
)

func (r *rack) command(ref string, more ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.t.Context(), r.program, append(doctest.Args(r.t, ref), "--yes")...)
	cmd.Args = append(cmd.Args, more...)
	cmd.Dir, cmd.Env = r.Dir, r.Env()
	return cmd
}

// expectSuccess runs a command of the manual, which must succeed and print want.
func (r *rack) expectSuccess(ref, want string, more ...string) string {
	r.t.Helper()
	out, err := r.command(ref, more...).CombinedOutput()
	if r.output += string(out); err != nil || !strings.Contains(string(out), want) {
		r.t.Fatalf("%s: %v, want %q:\n%s", ref, err, want, out)
	}
	r.t.Logf("%s", out)
	return string(out)
}

// expectRefusal runs a command of the manual, which must fail and print want.
func (r *rack) expectRefusal(ref, want string, more ...string) {
	r.t.Helper()
	out, err := r.command(ref, more...).CombinedOutput()
	if r.output += string(out); err == nil || !strings.Contains(string(out), want) {
		r.t.Fatalf("%s: %v, want a refusal with %q:\n%s", ref, err, want, out)
	}
	r.t.Logf("%s", out)
}

// expectServers checks that `cluster members` shows exactly the numbered hosts, as live voters.
func (r *rack) expectServers(hosts ...int) {
	r.t.Helper()
	out := r.CLI("cluster", "members")
	if strings.Count(out, "alive") != len(hosts) || strings.Count(out, "follower") != len(hosts)-1 {
		r.t.Fatalf("want %d voters:\n%s", len(hosts), out)
	}
	for _, n := range hosts {
		if !strings.Contains(out, r.hosts[n].Address+":") {
			r.t.Fatalf("host %d is missing:\n%s", n, out)
		}
	}
}

// TestClusterUp checks that `cluster up` installs three servers, is idempotent and leaks no credentials, and that `cluster down`
// removes them.
//
// Safeguard: Taking a cluster down is refused while pools have machines, and deletes no data.
func TestClusterUp(t *testing.T) {
	t.Parallel()
	r := newRack(t, "t-up", 3)
	r.expectSuccess(clusterUp, "keep for a restore")
	r.expectServers(1, 2, 3)
	if again := r.expectSuccess(clusterUp, "3 healthy servers"); strings.Contains(again, "plan for") {
		t.Error("the second run had something to do")
	}
	token := r.runOn(2, `tr '\0' '\n' </proc/$(systemctl show -P MainPID provisionr)/environ | sed -n s/^PROVISIONR_JOIN_TOKEN=//p`)
	for n := range r.hosts {
		seen := r.output +
			r.runOn(n, "journalctl; cat /proc/[0-9]*/cmdline /etc/default/provisionr /run/provisionr-cluster/*; systemctl cat provisionr")
		if strings.Contains(seen, token) || strings.Contains(seen, "PRIVATE KEY") {
			t.Errorf("a token or a key shows in the output, or on host %d", n)
		}
	}

	r.CLI("apply", "--yes", "--no-wait", "-f", r.WriteManifest(r.hosts[1].Subnet.Fill(harness.StaticPoolManifest)))
	r.WaitForOutput("db-1", "get", "machines")
	r.expectRefusal(clusterDown, "pools still have 1 machine")
	r.CLI("delete", "pool", "db", "--yes", "--wait")
	r.expectSuccess(clusterDown, "network/rack")
	for n := range r.hosts {
		r.runOn(n, "! systemctl cat provisionr && ! pgrep -u provisionr && ! ls /opt/provisionr && ls /var/lib/provisionr/removed-*/raft")
	}
	if out, _ := r.TryCLI("context", "list"); strings.Contains(out, "prod") {
		t.Errorf("the context is left:\n%s", out)
	}
}
