//go:build machine && long

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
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

// TestJobs runs examples/jobs from the console: console/jobs.ts.
func TestJobs(t *testing.T) {
	t.Run("containers", func(t *testing.T) {
		d := startDev(t)
		d.setSecret("db-replication", "0123456789abcdef")
		d.pv("apply", "-f", filepath.Join(repo, "examples", "jobs"), "--yes", "--timeout", "20m")
		d.pv("workflow", "run", "deploy", "-p", "version=1.0")
		d.browse(t, "", "--project", "jobs", "--grep-invert", "kernel")
	})
	t.Run("virtual", func(t *testing.T) {
		d := startDev(t)
		infrastructure, _, _ := strings.Cut(d.second.Fill(vms), "kind: Pool")
		job := filepath.Join(repo, "examples", "jobs", "kernel-update.yaml")
		d.pv("apply", "-f", d.manifest(infrastructure+kernelPool), "-f", job, "--yes", "--timeout", "30m")
		d.browse(t, "", "--project", "jobs", "--grep", "kernel")
	})
}
