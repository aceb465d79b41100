//go:build machine

package recipes

import (
	"bytes"
	"crypto/sha512"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const (
	hadoopMaster  = "hadoop-master-1"
	hadoopWorkers = "hadoop-worker"
	// hadoopTimeout is generous, because a dozen JVMs share the host with other tests.
	hadoopTimeout = 10 * time.Minute
	// runJob runs a job of testdata/hadoop/Jobs.java.
	runJob = "hadoop-java Jobs "
)

// hadoop is a cluster that runs examples/hadoop.yaml.
type hadoop struct {
	*harness.Cluster
	// manifest is the edited example, and url is the address of its Hadoop tarball.
	manifest, url string
}

// TestHadoop runs a job on a master and one worker. TestHadoopLife covers upgrades, failures and resizing.
//
//test:run heavy
func TestHadoop(t *testing.T) {
	t.Parallel()
	h := startHadoop(t)
	h.DisableBaking() // A third machine would install Java for an image that this test never boots. TestHadoopLife bakes.
	h.useOneWorker()
	h.apply()
	h.awaitAllProven()
	h.wordCount(hadoopMaster)
	h.expectShrinkRefused("0")
	h.breakReverseName("hadoop-worker-1")
}

// startHadoop starts the servers and prepares the manifest. Besides the download's URL and hash, it changes only variables, so that the
// JVMs start fast, a nearly full disk on the host is tolerated, and a dead DataNode is noticed sooner.
func startHadoop(t testing.TB, args ...string) *hadoop {
	tarball := hadoopTarball(t)
	h := &hadoop{Cluster: harness.StartCluster(t, args...)}
	h.manifest = harness.ExampleManifest(t, "hadoop")
	h.edit("-Xmx400m", "-Xmx400m -Xms128m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
		`maxDiskPercent: "90"`, `maxDiskPercent: "100"`, `recheckMillis: "60000"`, `recheckMillis: "5000"`)
	h.serve(tarball)
	return h
}

func hadoopTarball(t testing.TB) []byte {
	out := harness.RunOnHost(t, filepath.Join(harness.RepoRoot, "tools", "hadoop-tarball"))
	return harness.ReadFile(t, out[strings.LastIndex(out, "/var/cache/"):])
}

// serve points the manifest at a tarball on the host. As with a release that has moved to the archive, only the second URL has it.
func (h *hadoop) serve(tarball []byte) {
	listener, err := net.Listen("tcp", h.Subnet.Gateway()+":0")
	if err != nil {
		h.T.Fatal(err)
	}
	const path = "/dist/hadoop/common/hadoop-3.5.0/hadoop-3.5.0.tar.gz"
	mux := http.NewServeMux()
	mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(tarball))
	})
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux}}
	server.Start()
	h.T.Cleanup(server.Close)
	h.url = server.URL + path
	h.manifest = regexp.MustCompile(`- https?://[^/]+`).ReplaceAllString(h.manifest, "- "+server.URL)
	h.manifest = regexp.MustCompile(`sha512: \w+`).ReplaceAllString(h.manifest, fmt.Sprintf("sha512: %x", sha512.Sum512(tarball)))
}

// edit takes pairs of an old and a new text, and replaces them in the manifest. Each old text must occur exactly once.
func (h *hadoop) edit(pairs ...string) {
	h.T.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if strings.Count(h.manifest, pairs[i]) != 1 {
			h.T.Fatalf("the manifest does not have %q exactly once", pairs[i])
		}
		h.manifest = strings.Replace(h.manifest, pairs[i], pairs[i+1], 1)
	}
}

func (h *hadoop) useOneWorker() {
	h.edit("size: 3", "size: 1", "keepAtLeast: 2", "keepAtLeast: 1", `replication: "2"`, `replication: "1"`)
}

func (h *hadoop) apply(flags ...string) {
	h.T.Helper()
	h.CLI(append([]string{"apply", "-f", h.WriteManifest(h.manifest), "--yes"}, flags...)...)
}

func (h *hadoop) tryOn(slot, script string) (string, error) {
	return h.TryCLI("exec", "--timeout", hadoopTimeout.String(), slot, "--", "bash", "-eo", "pipefail", "-c", script)
}

// expectOn runs a script on a machine, which must succeed and print a text.
func (h *hadoop) expectOn(slot, script, want string) {
	h.T.Helper()
	if out, err := h.tryOn(slot, script); err != nil || !strings.Contains(out, want) {
		h.T.Fatalf("%s on %s: %v\n%s\nwant %q", script, slot, err, out, want)
	}
}

func (h *hadoop) awaitAllProven() {
	h.T.Helper()
	for _, pool := range []string{"hadoop-master", hadoopWorkers} {
		h.Eventually("every proof of "+pool+" passes", hadoopTimeout, func() error {
			if code, out := h.CLIExitCode("verify", pool); code != 0 || !strings.Contains(out, "hadoop.limits") {
				return fmt.Errorf("exit %d: %s", code, out)
			}
			return nil
		})
	}
}

func (h *hadoop) wordCount(slot string) {
	h.T.Helper()
	h.expectOn(slot, runJob+"wordcount 'to be or not to be' | xargs", "be 2 not 1 or 1 to 2")
}

func (h *hadoop) expectShrinkRefused(size string) {
	h.T.Helper()
	if code, out := h.CLIExitCode("scale", "--yes", hadoopWorkers, size); code == 0 || !strings.Contains(out, "keepAtLeast") {
		h.T.Fatalf("scaling below the replication factor: want a refusal, got exit %d: %s", code, out)
	}
}

// breakReverseName removes DNS from the master's nsswitch.conf. It waits until a failed proof predicts the error that Hadoop will give
// the worker in slot, and returns that error's text.
func (h *hadoop) breakReverseName(slot string) string {
	h.T.Helper()
	predicted := fmt.Sprintf("Datanode denied communication with namenode because hostname cannot be resolved (ip=%s, hostname=%[1]s)",
		h.MachinesBySlot(hadoopWorkers)[slot].Status.Address)
	h.expectOn(hadoopMaster, `sed -i.good 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf`, "")
	h.Eventually("the proof names Hadoop's error", hadoopTimeout, func() error {
		if code, out := h.CLIExitCode("verify", "hadoop-master", "-o", "json"); code == 0 || !strings.Contains(out, predicted) {
			return fmt.Errorf("exit %d: %s", code, out)
		}
		return nil
	})
	return predicted
}
