package cloudinit_test

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/need"
)

// bootServer is a fake of the server's boot endpoints. It serves the agent and records the beacons (progress reports) that it receives.
type bootServer struct {
	*httptest.Server
	mu        sync.Mutex
	stages    []string
	tokens    []string
	downloads int
	// answer writes the agent for the nth download, from 1.
	answer func(w http.ResponseWriter, n int)
}

func newBootServer(t *testing.T, answer func(http.ResponseWriter, int)) *bootServer {
	s := &bootServer{answer: answer}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /boot/v1/beacon", func(w http.ResponseWriter, r *http.Request) {
		var beacon struct{ Stage, Token string }
		if err := json.NewDecoder(r.Body).Decode(&beacon); err != nil {
			t.Errorf("a beacon is not JSON: %v", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.stages = append(s.stages, beacon.Stage)
		s.tokens = append(s.tokens, beacon.Token)
	})
	mux.HandleFunc("GET /boot/v1/agent/{arch}", func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		s.downloads++
		n := s.downloads
		s.mu.Unlock()
		s.answer(w, n)
	})
	s.Server = httptest.NewTLSServer(mux)
	t.Cleanup(s.Close)
	return s
}

func (s *bootServer) endpoint() string { return strings.TrimPrefix(s.URL, "https://") }

// newMachineRoot returns a temporary root directory that contains the files from the rendered user-data, as cloud-init would write them. agent
// is the content of the agent binary that the machine expects.
func newMachineRoot(t *testing.T, agent string, endpoints ...string) string {
	t.Helper()
	sum := sha256.Sum256([]byte(agent))
	hash := hex.EncodeToString(sum[:])
	s := seed()
	s.APIEndpoints = endpoints
	s.AgentSHA256 = map[string]string{"amd64": hash, "arm64": hash}
	userData, err := cloudinit.Render(s)
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	for _, f := range parse(t, userData).WriteFiles {
		path := filepath.Join(root, f.Path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(f.Content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// A fake systemctl is enough, because the script uses systemd in no other way.
	fake := "#!/bin/sh\necho \"$@\" >>" + root + "/systemctl.log\n"
	if err := os.MkdirAll(root+"/bin", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(root+"/bin/systemctl", []byte(fake), 0o755); err != nil {
		t.Fatal(err)
	}
	return root
}

func runBootstrap(t *testing.T, root string) {
	t.Helper()
	need.Program(t, "curl")
	command := exec.CommandContext(t.Context(), "/bin/sh", root+"/usr/local/lib/provisionr/bootstrap")
	command.Env = []string{"PROVISIONR_ROOT=" + root, "PATH=" + root + "/bin:" + os.Getenv("PATH")}
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("bootstrap failed: %v\n%s", err, out)
	}
}

func TestBootstrapInstallsTheAgent(t *testing.T) {
	const agent = "this is the agent"
	server := newBootServer(t, func(w http.ResponseWriter, n int) {
		switch n {
		case 1:
			http.Error(w, "busy", http.StatusServiceUnavailable)
		case 2:
			_, _ = w.Write([]byte("something else"))
		default:
			_, _ = w.Write([]byte(agent))
		}
	})
	// The first endpoint refuses connections. The server is listed three times, so that the script retries it without the backoff
	// between rounds.
	root := newMachineRoot(t, agent, "127.0.0.1:1", server.endpoint(), server.endpoint(), server.endpoint())
	runBootstrap(t, root)
	installed := filepath.Join(root, agentPath)
	if got, err := os.ReadFile(installed); err != nil || string(got) != agent {
		t.Fatalf("installed %q, %v; want %q", got, err, agent)
	}
	if info, err := os.Stat(installed); err != nil || info.Mode().Perm() != 0o755 {
		t.Errorf("installed with mode %v, %v; want 0755", info.Mode(), err)
	}
	log, err := os.ReadFile(root + "/systemctl.log")
	if err != nil || !strings.Contains(string(log), "start --no-block provisionr-agent.service\n") {
		t.Errorf("systemctl was called with %q, %v; want it to start the agent", log, err)
	}
	stages := strings.Join(server.stages, ", ")
	for _, want := range []string{"started", "agent-download try 2", "agent-download wrong hash", "agent-installed", "agent-started"} {
		if !strings.Contains(stages, want) {
			t.Errorf("no beacon %q in %s", want, stages)
		}
	}
	for _, token := range server.tokens {
		if token != seed().BeaconToken {
			t.Errorf("a beacon carried another token than the beacon token")
		}
	}

	// A reboot starts the agent and downloads nothing, also after the agent replaced itself.
	downloads := server.downloads
	if err := os.WriteFile(installed, []byte("a newer agent"), 0o755); err != nil {
		t.Fatal(err)
	}
	runBootstrap(t, root)
	if got, _ := os.ReadFile(installed); string(got) != "a newer agent" || server.downloads != downloads {
		t.Errorf("a reboot replaced the agent by %q with %d downloads", got, server.downloads-downloads)
	}
}

func TestBootstrapWithWget(t *testing.T) {
	need.Program(t, "wget")
	const agent = "this is the agent"
	server := newBootServer(t, func(w http.ResponseWriter, _ int) { _, _ = w.Write([]byte(agent)) })
	root := newMachineRoot(t, agent, server.endpoint())
	// Build a PATH that has every tool the script needs except curl.
	for _, tool := range []string{"uname", "wget", "sha256sum", "cat", "mkdir", "chmod", "mv", "sleep", "rm", "stat"} {
		path, err := exec.LookPath(tool)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(path, root+"/bin/"+tool); err != nil {
			t.Fatal(err)
		}
	}
	command := exec.CommandContext(t.Context(), "/bin/sh", root+"/usr/local/lib/provisionr/bootstrap")
	command.Env = []string{"PROVISIONR_ROOT=" + root, "PATH=" + root + "/bin"}
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("bootstrap failed: %v\n%s", err, out)
	}
	if got, err := os.ReadFile(filepath.Join(root, agentPath)); err != nil || string(got) != agent {
		t.Fatalf("installed %q, %v; want %q", got, err, agent)
	}
	if len(server.stages) == 0 {
		t.Error("no beacon came by wget")
	}
}

const agentPath = "/usr/local/lib/provisionr/provisionr-agent"

func TestBootstrapUsesAPackagedAgentOfTheRightVersion(t *testing.T) {
	for packaged, downloads := range map[string]int{"the agent": 0, "an older agent": 1} {
		server := newBootServer(t, func(w http.ResponseWriter, _ int) { _, _ = w.Write([]byte("the agent")) })
		root := newMachineRoot(t, "the agent", server.endpoint())
		if err := os.CopyFS(root, fstest.MapFS{"usr/bin/provisionr-agent": {Data: []byte(packaged)}}); err != nil {
			t.Fatal(err)
		}
		runBootstrap(t, root)
		server.Close()
		if got, err := os.ReadFile(filepath.Join(root, agentPath)); string(got) != "the agent" || server.downloads != downloads {
			t.Errorf("with %s: installed %q after %d downloads, %v; want the agent after %d", packaged, got, server.downloads, err, downloads)
		}
	}
}
