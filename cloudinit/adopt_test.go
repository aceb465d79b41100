package cloudinit_test

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/internal/errs"
)

func TestAdoptGolden(t *testing.T) {
	script, err := cloudinit.Adopt(seed())
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "adopt.golden", script)
	if strings.Contains(string(script), cloudinit.FirstBootPath) {
		t.Error("the script marks a machine that may be in service as new")
	}
	bad := seed()
	bad.FQDN = "web-1'; reboot; '"
	if _, err := cloudinit.Adopt(bad); !errs.Is(err, errs.Invalid) || strings.Contains(err.Error(), bad.JoinToken) {
		t.Errorf("Adopt with a shell command in the FQDN = %v, want an Invalid error without the join token", err)
	}
}

// newFakeHost returns a temporary root directory that looks like a host running systemd. Its fake systemctl logs its arguments and runs
// the bootstrap script when the unit is restarted.
func newFakeHost(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	for _, dir := range []string{"/run/systemd/system", "/bin"} {
		if err := os.MkdirAll(root+dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	systemctl := "#!/bin/sh\necho \"$@\" >>" + root + "/systemctl.log\n" +
		"case \"$*\" in *restart*provisionr-bootstrap*) /bin/sh " + root + "/usr/local/lib/provisionr/bootstrap ;; esac\n"
	if err := os.WriteFile(root+"/bin/systemctl", []byte(systemctl), 0o755); err != nil {
		t.Fatal(err)
	}
	return root
}

func runAdoptScript(t *testing.T, root string, script []byte) (string, error) {
	t.Helper()
	need.Program(t, "curl")
	command := exec.CommandContext(t.Context(), "/bin/sh")
	command.Stdin = strings.NewReader(string(script))
	command.Env = []string{"PROVISIONR_ROOT=" + root, "PATH=" + root + "/bin:" + os.Getenv("PATH")}
	out, err := command.CombinedOutput()
	return string(out), err
}

func TestAdoptInstallsTheAgent(t *testing.T) {
	need.Program(t, "ip")
	const agent = "this is the agent"
	server := newBootServer(t, func(w http.ResponseWriter, _ int) { _, _ = w.Write([]byte(agent)) })
	sum := sha256.Sum256([]byte(agent))
	s := seed()
	s.APIEndpoints = []string{server.endpoint()}
	s.AgentSHA256 = map[string]string{"amd64": hex.EncodeToString(sum[:]), "arm64": hex.EncodeToString(sum[:])}
	script, err := cloudinit.Adopt(s)
	if err != nil {
		t.Fatal(err)
	}
	root := newFakeHost(t)

	// A script that was cut off anywhere changes nothing.
	for _, cut := range []int{len(script) / 3, len(script) / 2, len(script) - len("adopt\n")} {
		if out, _ := runAdoptScript(t, root, script[:cut]); strings.Contains(out, "fetching") {
			t.Errorf("a script truncated to %d of %d bytes started to run: %s", cut, len(script), out)
		}
		if _, err := os.Stat(root + "/etc/provisionr"); err == nil {
			t.Errorf("a script truncated to %d of %d bytes wrote files", cut, len(script))
		}
	}
	// The complete script installs the agent, and running it twice is harmless.
	for range 2 {
		if out, err := runAdoptScript(t, root, script); err != nil || !strings.Contains(out, "this machine joins as web-1.provisionr.internal") {
			t.Fatalf("want the script to join the machine, got %v\n%s", err, out)
		}
	}
	if got, err := os.ReadFile(filepath.Join(root, agentPath)); err != nil || string(got) != agent {
		t.Errorf("installed %q, %v; want %q", got, err, agent)
	}
	if info, err := os.Stat(filepath.Join(root, cloudinit.BootstrapPath)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("bootstrap.json: %v, %v; want mode 0600", info, err)
	}
	log, err := os.ReadFile(root + "/systemctl.log")
	if err != nil || !strings.Contains(string(log), "daemon-reload\nenable provisionr-bootstrap.service provisionr-agent.service\nrestart --no-block") {
		t.Errorf("systemctl was called with %q, %v; want daemon-reload, enable and restart", log, err)
	}

	// The script warns if the host does not have the expected address.
	for address, want := range map[string]bool{"127.0.0.1": false, "203.0.113.77": true} {
		s.Address = address
		script, _ := cloudinit.Adopt(s)
		if out, err := runAdoptScript(t, root, script); err != nil || strings.Contains(out, "does not have address "+address) != want {
			t.Errorf("address %s: want warning = %t, got %v\n%s", address, want, err, out)
		}
	}

	// The script refuses a host that was adopted under another ID.
	s.MachineID = "m-another-machine"
	other, err := cloudinit.Adopt(s)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := runAdoptScript(t, root, other); err == nil || !strings.Contains(out, "was adopted as another") {
		t.Errorf("adopted twice: %v\n%s", err, out)
	}
	// The script refuses a host without systemd.
	bare := t.TempDir()
	if out, err := runAdoptScript(t, bare, script); err == nil || !strings.Contains(out, "systemd does not run") {
		t.Errorf("adopted without systemd: %v\n%s", err, out)
	}
}

func TestAdoptRefusesAnArchitectureWithoutAgent(t *testing.T) {
	s := seed()
	s.APIEndpoints = []string{newBootServer(t, func(http.ResponseWriter, int) {}).endpoint()}
	delete(s.AgentSHA256, "arm64")
	script, err := cloudinit.Adopt(s)
	if err != nil {
		t.Fatal(err)
	}
	root := newFakeHost(t)
	if err := os.WriteFile(root+"/bin/uname", []byte("#!/bin/sh\necho aarch64\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := runAdoptScript(t, root, script); err == nil || !strings.Contains(out, "no agent for aarch64, only for amd64") {
		t.Errorf("want an error about the missing aarch64 agent, got %v\n%s", err, out)
	}
	if _, err := os.Stat(root + "/etc/provisionr"); err == nil {
		t.Error("the script wrote files, want none")
	}
}
