package backup

import (
	"context"
	"errors"
	"slices"
)

// last makes the backup of a machine that is about to be deleted. The servers have chosen the machine, so it is backed up even if it has
// already lost its slot or its place as the first of its pool.
func (j *Job) last(ctx context.Context) error {
	j.State.Machine.BesideSlot, j.want().FirstOnly = false, false
	if !j.saves() {
		return errors.New("the machine stands by, so it cannot be backed up")
	}
	mayHaveData := func(path string) bool { return j.checkMounted(path) != nil || j.hasData(path) }
	if j.want().Dump == "" && j.want().Before == "" && !slices.ContainsFunc(j.want().Paths, mayHaveData) {
		j.say("%s has no data to back up", j.State.Machine.GetName())
		return nil
	}
	return j.save(ctx)
}
