package filesystem

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// grownTo returns a machine whose disk vdb has a mounted file system, and a state in which that disk has grown.
func grownTo(t *testing.T, gib uint32, want *agentv1.Filesystem) (*machine, *desired.State) {
	m := newMachine(t)
	m.addDisk("vdb", "", 8)
	m.write("data/file", "")
	if want.Partition {
		m.addPartition("vdb", "vdb1", 4)
		m.setMounted("vdb1")
	} else {
		m.setMounted("vdb")
	}
	for _, tool := range []string{"resize2fs", "xfs_growfs", "sfdisk", "partx"} {
		m.commands.On(tool, func(hosttest.Call) (host.Result, error) { return host.Result{}, nil })
	}
	want.Path = "/data"
	return m, &desired.State{
		Machine: &agentv1.MachineComponent{GrownDisks: []uint32{gib}}, Pool: &agentv1.PoolComponent{Filesystems: []*agentv1.Filesystem{want}},
	}
}

// setDiskSize sets the size that sysfs reports for vdb, which is in sectors of 512 bytes.
func (m *machine) setDiskSize(gib int64) { m.write("sys/devices/vdb/size", fmt.Sprintln(gib<<21)) }

func TestFileSystemGrowsWithItsDisk(t *testing.T) {
	for wantCommands, want := range map[string]*agentv1.Filesystem{
		"resize2fs /dev/vdb": {Disk: 1},
		"xfs_growfs /data":   {Device: "/dev/vdb", Type: "xfs"},
		"sfdisk --quiet --no-reread --no-tell-kernel -N 1 /dev/vdb; partx --update --nr 1 /dev/vdb; resize2fs /dev/vdb1": {Disk: 1, Partition: true},
	} {
		m, s := grownTo(t, 2, want)
		m.setDiskSize(2)
		r := New(s, &m.host)[1]
		if d := check(t, r); d != "/data has not grown to 2 GiB" {
			t.Errorf("before: %q", d)
		}
		if err := r.Apply(t.Context()); err != nil || strings.Join(m.commands.Lines(), "; ") != wantCommands {
			t.Errorf("ran %q, %v; want %s", m.commands.Lines(), err, wantCommands)
		}
		if d := check(t, r); d != "" {
			t.Errorf("after: %q, want no difference", d)
		}
	}
}

func TestDiskThatStaysSmallIsRescannedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := grownTo(t, 2, &agentv1.Filesystem{Disk: 1})
		m.setDiskSize(1)
		m.write("sys/devices/vdb/device/rescan", "")
		err := New(s, &m.host)[1].Apply(t.Context())
		if err == nil || !strings.Contains(err.Error(), "/dev/vdb still has 1.0 GiB") || len(m.commands.Lines()) > 0 {
			t.Errorf("got %v after %q, want the size and no command", err, m.commands.Lines())
		}
		if asked, err := m.host.ReadFile("/sys/devices/vdb/device/rescan"); string(asked) != "1" {
			t.Errorf("rescan has %q, %v; want 1", asked, err)
		}
	})
}

// The proof passes only if both the disk and its file system have the wanted size. The file system is that of the test's temporary
// directory, which has more than 1 GiB and less than 1 PiB.
func TestProofOfSizes(t *testing.T) {
	for _, c := range []struct {
		wanted, shown uint32 // the disk's desired size and the size that the kernel reports, in GiB
		want          agentv1.ProofState
	}{
		{wanted: 1, shown: 1, want: agentv1.ProofState_PROOF_STATE_PROVEN},
		{wanted: 2, shown: 1, want: agentv1.ProofState_PROOF_STATE_FAILED},             // The disk is too small.
		{wanted: 1 << 20, shown: 1 << 20, want: agentv1.ProofState_PROOF_STATE_FAILED}, // The file system is too small.
	} {
		m, s := grownTo(t, c.wanted, &agentv1.Filesystem{Disk: 1})
		m.setDiskSize(int64(c.shown))
		v := observeSizes(&prove.Round{Prover: &prove.Prover{Config: prove.Config{Host: &m.host}}, State: s})
		if v.State != c.want || !strings.HasPrefix(v.Found, fmt.Sprintf("disk 1 has %d.0 GiB of %d, /data has ", c.shown, c.wanted)) {
			t.Errorf("%+v: got %+v", c, v)
		}
	}
}
