package backup

import (
	"context"
	"errors"
	"slices"
)

// saveFinal makes the last backup of a machine that is about to be deleted. It succeeds without a snapshot if the paths are empty and
// no script (backups.dump or backups.before) could produce data.
func (j *Job) saveFinal(ctx context.Context) error {
	// Scheduled backups skip a machine whose replacement has taken over its name (BesideSlot), and may be limited to the pool's first
	// machine (FirstOnly). Neither applies here, because the servers have requested a backup of this very machine.
	j.State.Machine.BesideSlot, j.config().FirstOnly = false, false
	if !j.shouldBackUp() {
		return errors.New("the machine stands by, so it cannot be backed up")
	}
	// A path whose file system is not mounted may only look empty.
	mayHaveData := func(path string) bool { return j.checkMounted(path) != nil || j.hasData(path) }
	if j.config().Dump == "" && j.config().Before == "" && !slices.ContainsFunc(j.config().Paths, mayHaveData) {
		j.printf("%s has no data to back up", j.State.Machine.GetName())
		return nil
	}
	return j.save(ctx)
}
