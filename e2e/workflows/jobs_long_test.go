//go:build machine

package workflows

//test:run long

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// kernelPool has two virtual machines. Their kernels need no initial RAM disk, which would take an emulated machine minutes to make.
const kernelPool = `kind: Pool
metadata: {name: vm}
spec:
  size: 2
  provider: vms
  network: vms
  os: {distribution: debian, release: "12"}
  hardware: {cpus: 1, memoryMib: 768, diskGib: 8}
  files: [{path: /etc/kernel/postinst.d/initramfs-tools, mode: "0755", content: "#!/bin/sh\n"}]
`

// TestJobs runs the workflows of examples/jobs from the web console. The browser's steps are in e2e/console/jobs.ts.
func TestJobs(t *testing.T) {
	t.Run("containers", func(t *testing.T) {
		d := harness.StartCluster(t)
		d.SetSecret("db-replication", "0123456789abcdef")
		d.CLI("apply", "-f", filepath.Join(harness.RepoRoot, "examples", "jobs"), "--yes", "--timeout", "20m")
		d.CLI("workflow", "run", "deploy", "-p", "version=1.0")
		d.RunPlaywright(t, "", "--project", "jobs", "--grep-invert", "kernel")
	})
	t.Run("virtual", func(t *testing.T) {
		d := harness.StartCluster(t)
		infrastructure, _, _ := strings.Cut(d.SecondSubnet.Fill(harness.QemuPoolManifest), "kind: Pool")
		job := filepath.Join(harness.RepoRoot, "examples", "jobs", "kernel-update.yaml")
		d.CLI("apply", "-f", d.WriteManifest(infrastructure+kernelPool), "-f", job, "--yes", "--timeout", "30m")
		d.RunPlaywright(t, "", "--project", "jobs", "--grep", "kernel")
	})
}
