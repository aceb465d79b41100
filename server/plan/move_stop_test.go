package plan

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replace"
)

// The plan estimates how long services are down while a machine's data is moved, and warns if rollout.deadline is too short for that.
func TestMoveDowntimeEstimate(t *testing.T) {
	for name, tc := range map[string]struct {
		gib, files    uint64
		want, warning string
	}{
		// The estimate assumes 125 MiB and 5,000 files a second, and that changed data is read three times. The deadline is 10 minutes.
		"little data": {gib: 10, files: 100, want: "about 5 seconds if changed files hold 1% of the data, or 5 minutes if"},
		// Reading all 100 GiB three times would take 41 minutes.
		"much data": {gib: 100, files: 100, want: "about 25 seconds", warning: "too short to move db-1 if all files change"},
		// Listing the files alone takes 800 seconds.
		"many files": {gib: 10, files: 4e6, want: "about 14 minutes", warning: "too short to move db-1: "},
	} {
		t.Run(name, func(t *testing.T) {
			o := outcome{machine: &provisionrv1.Machine{Status: &provisionrv1.MachineStatus{
				Facts: &provisionrv1.Facts{Filesystems: []*provisionrv1.DiskUsage{
					{Path: "/", SizeBytes: 1 << 40},
					{Path: "/data", SizeBytes: (tc.gib + 50) << 30, AvailableBytes: 50 << 30, Inodes: tc.files},
				}},
			}}}
			o.Disks = []replace.Disk{{Number: 1, Path: "/data", Fate: replace.Copied}}
			c, messages := &provisionrv1.Change{}, slotMessages{slots: map[sentence][]string{}}
			o.describeDowntime(nil, messages.forSlot("db-1"), c)
			messages.flush()
			if got := strings.Join(c.Moves, "\n"); !strings.Contains(got, tc.want) {
				t.Errorf("the plan says %q, want %q", got, tc.want)
			}
			if got := strings.Join(c.Warnings, "\n"); !strings.Contains(got, tc.warning) || (tc.warning == "" && got != "") {
				t.Errorf("the plan warns %q, want %q", got, tc.warning)
			}
		})
	}
}
