package facts

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/provisionr/provisionr/agent/host"
)

// Measure reads a fake /proc. It skips /bind, which is a second mount of the root device, and /nfs, because statfs can block on a
// network file system.
func TestMeasure(t *testing.T) {
	root := t.TempDir()
	if err := os.CopyFS(root, fstest.MapFS{
		"proc/meminfo":  {Data: []byte("MemTotal: 8 kB\nMemFree: 1 kB\nMemAvailable: 2 kB\n")},
		"proc/loadavg":  {Data: []byte("1.50 0.20 0.10 1/80 112\n")},
		"proc/1/mounts": {Data: []byte("/dev/vda / ext4 rw\n/dev/vda /bind ext4 rw\n/dev/vdb /my\\040data xfs rw\nhost:/ /nfs nfs4 rw\n")},
		"bind/a":        {}, "my data/a": {}, "nfs/a": {},
	}); err != nil {
		t.Fatal(err)
	}
	m := Measure(&host.Host{Root: root})
	if m.Load != 1.5 || m.MemoryBytes != 8192 || m.MemoryAvailableBytes != 2048 || len(m.Filesystems) != 2 || m.Filesystems[1].Path != "/my data" {
		t.Errorf("got %v, want load 1.5, 2048 of 8192 bytes available, and the file systems / and /my data", m)
	}
}
