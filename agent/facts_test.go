package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/link"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Free space shrinks by 40 MiB at each measurement. One such step is too small to report (facts.UsageChanged decides), but each value is
// compared with the last reported one. So 880 MiB, which is 120 below the reported 1000, is sent.
func TestSmallChangesOfFreeSpaceAreReportedOnceTheyAddUp(t *testing.T) {
	r := newReporter("test", link.NewOutbox().Put, func() time.Duration { return 0 })
	// Facts are sent only once a desired state has been applied.
	r.status.DesiredHash = []byte("one")
	var got []uint64
	r.send = func(report *agentv1.Report) { got = append(got, report.Facts.Filesystems[0].AvailableBytes>>20) }
	for _, mib := range []uint64{1000, 960, 920, 880, 840} {
		root := &agentv1.FilesystemUsage{Path: "/", SizeBytes: 100 << 30, AvailableBytes: mib << 20}
		r.setFacts(&agentv1.Facts{Filesystems: []*agentv1.FilesystemUsage{root}}, false)
	}
	if want := []uint64{1000, 880}; !slices.Equal(got, want) {
		t.Errorf("got reports of %v MiB, want %v", got, want)
	}
}
