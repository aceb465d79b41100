package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// shrinkFactor is how many times smaller a source must become to be suspect. Databases often halve when they compact their files.
	shrinkFactor = 4
	// minCompared is the size in bytes below which a source's size says nothing.
	minCompared = 1024
)

// attempt is one backup, from its preparation until its snapshot is judged.
type attempt struct {
	*repository
	// earlier has the snapshots that the pool has made of this slot, oldest first.
	earlier []snapshot
	// made has no ID until restic has saved it.
	made snapshot
	// gaps says, for each source that the snapshot cannot restore, why not.
	gaps map[string]string
}

func (a *attempt) describeGaps() string {
	return strings.Join(slices.Compact(slices.Sorted(maps.Values(a.gaps))), "; ")
}

// judge finds out what the new snapshot holds, and stores the verdicts. Only one that has all sources counts as the slot's last backup.
func (a *attempt) judge(ctx context.Context) error {
	held, err := a.contents(ctx, a.made.ID)
	if err != nil {
		return a.reject(ctx, err)
	}
	var verdicts []string
	for _, source := range a.sources() {
		if _, has := held.sizes[source]; !has && a.gaps[source] == "" {
			a.gaps[source] = "none of the files in " + source + " was saved: check backups.exclude, which also matches parent directories"
		}
		if a.gaps[source] != "" {
			delete(held.sizes, source)
			a.made.Lacks, verdicts = append(a.made.Lacks, source), append(verdicts, verdict(lacksVerdict, a.made.ID, source))
		}
	}
	if len(held.sizes) == 0 {
		return a.reject(ctx, fmt.Errorf("it lacks files: %s", a.describeGaps()))
	}
	measured := map[string]sizes{a.made.ID: held.sizes}
	if verdicts = append(verdicts, a.compare(ctx, measured)...); verdicts != nil {
		if err := a.addVerdicts(ctx, a.made, verdicts...); err != nil {
			return a.reject(ctx, because("it has less data than expected, and cannot be marked", err))
		}
	}
	suspicion, notes := a.suspicion(a.made), append(held.linkNotes, a.keptNotes(append(a.earlier, a.made))...)
	for _, line := range append([]string{suspicion}, notes...) {
		if line != "" {
			a.say("%s", line)
		}
	}
	if err := a.note(func(r *record) { r.Judged, r.Sizes, r.Suspect, r.Notes = a.made.ID, measured, suspicion, notes }); err != nil {
		return err
	}
	if len(a.gaps) > 0 {
		return fmt.Errorf("%s (snapshot %s has the other paths)", a.describeGaps(), a.made.ID)
	}
	return a.noteSnapshot(a.made.ID, a.made.Time)
}

// reject withdraws the new snapshot, also after the time limit, and returns the failure of the backup.
func (a *attempt) reject(ctx context.Context, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), afterWithin)
	defer cancel()
	if a.withdraw(ctx, a.made.ID) != nil {
		return because("snapshot "+a.made.ID+" should be forgotten", cause)
	}
	return because("the snapshot was withdrawn", cause)
}

// compare returns the verdicts that follow if the data has shrunk, and adds the sizes that it has used to measured. Snapshots stay
// suspect until the data is back, a person accepts one, or the time is over for which the last large one is kept.
func (a *attempt) compare(ctx context.Context, measured map[string]sizes) (verdicts []string) {
	shrunkSince := func(s *snapshot) bool {
		measured[s.ID] = a.sizesOf(ctx, s)
		return slices.ContainsFunc(a.sources(), func(source string) bool {
			was, had := measured[s.ID][source]
			now, has := measured[a.made.ID][source]
			return had && !has || was >= minCompared && now < was/shrinkFactor
		})
	}
	previous := a.previous()
	if previous == nil {
		return nil
	}
	if shrunkSince(previous) {
		previous.shrankAfter, a.made.smallerThan = a.made.Time, previous.ID
		verdicts = append(verdicts, verdict(shrankVerdict, previous.ID, fmt.Sprint(a.made.Time.Unix())))
	}
	if large := a.find(previous.smallerThan); large != nil && time.Since(large.shrankAfter) < keptFor && shrunkSince(large) {
		a.made.smallerThan = large.ID
	}
	if a.made.smallerThan != "" {
		verdicts = append(verdicts, verdict(suspectVerdict, a.made.ID, a.made.smallerThan))
	}
	return verdicts
}

// previous returns the snapshot to compare with, or nil. It passes over those of this machine that a crash has left unjudged.
func (a *attempt) previous() *snapshot {
	if len(a.earlier) == 0 {
		return nil
	}
	last := &a.earlier[len(a.earlier)-1]
	if judged := a.find(a.record().Judged); judged != nil && judged.maker() == last.maker() {
		return judged
	}
	return last
}

func (a *attempt) find(id string) *snapshot {
	if i := slices.IndexFunc(a.earlier, func(s snapshot) bool { return s.ID == id }); i >= 0 {
		return &a.earlier[i]
	}
	return nil
}

// sizesOf returns nil for an earlier snapshot that cannot be read: a damaged one must not prevent new backups.
func (a *attempt) sizesOf(ctx context.Context, s *snapshot) sizes {
	if known := a.record().Sizes[s.ID]; known != nil {
		return known
	}
	held, err := a.contents(ctx, s.ID)
	if err != nil {
		a.say("the sizes are not compared: %s", a.text(err))
		return nil
	}
	maps.DeleteFunc(held.sizes, func(source string, _ int64) bool { return slices.Contains(s.Lacks, source) })
	return held.sizes
}
