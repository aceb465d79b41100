// Package seaweedtest runs SeaweedFS, an S3 server that checks signatures.
package seaweedtest

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// Start runs a server on loopback until the test ends, and returns its address. env is added to its environment, from which it reads
// the administrator's credentials: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
func Start(t testing.TB, env ...string) string {
	dir, port := t.TempDir(), porttest.Reserve(t)
	cmd := exec.CommandContext(t.Context(), findWeed(t), "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none",
		"-master.volumeSizeLimitMB=64", "-volume.max=32", "-filer.localSocket=filer.sock",
		"-s3", fmt.Sprint("-s3.port=", port), "-s3.port.iceberg=0", "-s3.localSocket=s3.sock")
	for flag := range strings.FieldsSeq("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc") {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s=%d", flag, porttest.Reserve(t)))
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Dir, cmd.Stderr, cmd.Env = dir, log, append(os.Environ(), env...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	address := fmt.Sprint("127.0.0.1:", port)
	for deadline := time.Now().Add(2 * time.Minute); ; <-time.After(200 * time.Millisecond) {
		if r, err := http.Get("http://" + address + "/status"); err == nil {
			r.Body.Close()
			return address
		} else if time.Now().After(deadline) {
			output, _ := os.ReadFile(log.Name())
			t.Fatalf("%v\n%s", err, output)
		}
	}
}

// findWeed returns the path of SeaweedFS's program, from the PATH or else from conda-forge.
func findWeed(t testing.TB) string {
	find := exec.Command("sh", "-c", `"$(go list -m -f '{{.Dir}}')/tools/conda-forge" weed seaweedfs=4.18`)
	find.Stderr = t.Output()
	path, err := find.Output()
	need.Available(t, "SeaweedFS", err)
	return strings.TrimSpace(string(path))
}
