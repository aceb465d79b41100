//go:build long

package backup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// startSeaweedFS starts an S3 server that checks signatures, and returns a destination in an empty bucket.
func startSeaweedFS(t *testing.T) string {
	setCredentials(t) // The server takes its administrator from the same variables.
	dir, port := t.TempDir(), porttest.Reserve(t)
	cmd := exec.CommandContext(t.Context(), "weed", "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=16", "-volume.max=32", "-filer.localSocket=filer.sock",
		"-s3", fmt.Sprint("-s3.port=", port), "-s3.port.iceberg=0", "-s3.localSocket=s3.sock")
	for _, flag := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc") {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s=%d", flag, porttest.Reserve(t)))
	}
	log := must(os.Create(filepath.Join(dir, "log")))
	defer log.Close()
	cmd.Dir, cmd.Stderr = dir, log
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; install SeaweedFS 4.18, for example from conda-forge", err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	destination := fmt.Sprint("s3://backups/eu/prod?region=eu-west-1&endpoint=http://127.0.0.1:", port)
	b, _ := parseBucket(destination)
	for deadline := time.Now().Add(2 * time.Minute); ; <-time.After(200 * time.Millisecond) {
		if err := discard(b.call(t.Context(), "PUT", "", nil)); err == nil {
			return destination
		} else if time.Now().After(deadline) {
			t.Fatalf("cannot create the bucket: %v\n%s", err, must(os.ReadFile(log.Name())))
		}
	}
}

func TestSeaweedFS(t *testing.T) {
	destination := startSeaweedFS(t)
	s, _ := hourly(destination)
	t.Run("backup and retention", func(t *testing.T) { checkRetention(t, destination) })
	t.Run("wrong secret", func(t *testing.T) {
		t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
		if _, err := s.backUpIfDue(t.Context(), source); err == nil || !strings.Contains(err.Error(), "SignatureDoesNotMatch") {
			t.Errorf("got %v", err)
		}
	})
	t.Run("more than one page", func(t *testing.T) {
		for i := range pageSize + 1 {
			if err := s.store.put(t.Context(), fmt.Sprint("many_", i), nil); err != nil {
				t.Fatal(err)
			}
		}
		if names, err := s.store.list(t.Context(), "many_"); len(names) != pageSize+1 {
			t.Errorf("%d names: %v", len(names), err)
		}
	})
}
