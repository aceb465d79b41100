package backup

import (
	"context"
	"errors"
	"slices"
)

// saveFinal makes the last backup of a machine that is about to be deleted. The servers have chosen the machine, so the usual
// exclusions are switched off: it is backed up even if a replacement has taken over its name, or if it is not the first machine of its
// pool.
func (j *Job) saveFinal(ctx context.Context) error {
	j.State.Machine.BesideSlot, j.config().FirstOnly = false, false
	if !j.shouldBackUp() {
		return errors.New("the machine stands by, so it cannot be backed up")
	}
	mayHaveData := func(path string) bool { return j.checkMounted(path) != nil || j.hasData(path) }
	if j.config().Dump == "" && j.config().Before == "" && !slices.ContainsFunc(j.config().Paths, mayHaveData) {
		j.printf("%s has no data to back up", j.State.Machine.GetName())
		return nil
	}
	return j.save(ctx)
}
