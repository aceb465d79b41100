package plan

import (
	"math"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// A move copies a machine's data while its services run, then stops them and copies the remaining changes in a last pass. The estimated
// duration of that pass is based on these figures. The speed is that of a basic cloud disk.
const (
	assumedMiBPerSecond   = 125
	assumedFilesPerSecond = 5000
	assumedChangedPercent = 1
	// A changed file is read by rsync on the new machine, then on the old one, and then on both at once for its checksum.
	readsOfChangedFile = 3
)

// estimateLastPass estimates the duration, in seconds, of the last pass over the file systems mounted at paths. likely assumes that
// assumedChangedPercent of the data has changed, and longest that all of it has. ok is false unless the machine has reported the usage
// of every file system.
func estimateLastPass(status *provisionrv1.MachineStatus, paths []string) (likely, longest float64, ok bool) {
	var readSeconds, listSeconds float64
	disks := status.GetFacts().GetFilesystems()
	for _, path := range paths {
		i := slices.IndexFunc(disks, func(d *provisionrv1.DiskUsage) bool { return d.GetPath() == path })
		if i < 0 {
			return 0, 0, false
		}
		readSeconds += max(0, float64(disks[i].GetSizeBytes())-float64(disks[i].GetAvailableBytes())) / (assumedMiBPerSecond << 20)
		listSeconds += max(0, float64(disks[i].GetInodes())-float64(disks[i].GetAvailableInodes())) / assumedFilesPerSecond
	}
	likely = listSeconds + readsOfChangedFile*readSeconds*assumedChangedPercent/100
	return likely, listSeconds + readsOfChangedFile*readSeconds, len(paths) > 0
}

// describeDowntime estimates how long the copy of a slot's data stops its services, and warns if rollout.deadline does not allow for that.
func (o outcome) describeDowntime(pool *provisionrv1.Pool, say slotReporter, c *provisionrv1.Change) {
	likely, longest, ok := estimateLastPass(o.machine.GetStatus(), o.CopiedPaths())
	if !ok {
		return
	}
	say(&c.Moves, "the services of SLOTS stop for their restart plus about %s if changed files hold %d%% of the data, or %s if all files change",
		formatRoundedUp(likely), assumedChangedPercent, formatRoundedUp(longest))
	say(&c.Moves, "the estimate assumes %d MiB and %d files a second; files with hard links, writable mappings or O_DIRECT count as changed",
		assumedMiBPerSecond, assumedFilesPerSecond)
	const remedy = "the old machine would serve again and the move would halt, so raise it to %.0fm"
	enough := math.Ceil((longest + poolview.Deadline(nil).Seconds()) / time.Minute.Seconds())
	switch deadline := poolview.Deadline(pool.GetSpec().GetRollout()); {
	case likely > deadline.Seconds():
		say(&c.Warnings, "rollout.deadline (%s) is too short to move SLOTS: "+remedy, deadline, enough)
	case longest > deadline.Seconds():
		say(&c.Warnings, "rollout.deadline (%s) is too short to move SLOTS if all files change, as a database's may: "+remedy, deadline, enough)
	}
}

// formatRoundedUp formats a duration, rounded up to 5 seconds or, above 90 seconds, to whole minutes. The rounding is coarse so that machines
// with similar amounts of data share one message.
func formatRoundedUp(seconds float64) string {
	if seconds > 90 {
		return text.Count(int(math.Ceil(seconds/60)), "minute")
	}
	return text.Count(5*max(1, int(math.Ceil(seconds/5))), "second")
}
