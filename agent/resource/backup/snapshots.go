package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"
)

const (
	// latest stands for an ID.
	latest = "latest"
	// tendedTag marks the snapshots of pools that may prune.
	tendedTag = "pruned"
	// pruneEvery is a little less than a day, so that daily backups are each followed by one.
	pruneEvery = 20 * time.Hour
)

// snapshot is an entry of restic snapshots --json.
type snapshot struct {
	ID          string `json:"short_id"`
	Time        time.Time
	Hostname    string
	Paths, Tags []string

	// InStartRepository is set if the snapshot is in the separate repository of the pool that this one starts from.
	InStartRepository bool

	// [annotate] fills these in from the verdicts.
	Lacks       []string
	smallerThan string
	shrankAfter time.Time
}

func (j *Job) uidTag() string { return "uid=" + j.want().Uid }

func (j *Job) tags() []string {
	tags := []string{"pool=" + j.State.Machine.GetPool(), j.uidTag()}
	if len(j.want().Keep) > 0 {
		tags = append(tags, tendedTag)
	}
	return tags
}

// snapshots returns those that match a filter, oldest first.
func (r *repository) snapshots(ctx context.Context, filter ...string) (all []snapshot, err error) {
	var list bytes.Buffer
	if err = r.run(ctx, nil, &list, append([]string{"snapshots", "--json", "--no-lock"}, filter...)...); err == nil {
		err = json.Unmarshal(list.Bytes(), &all)
	}
	slices.SortStableFunc(all, func(a, b snapshot) int { return a.Time.Compare(b.Time) })
	return all, because("cannot list the snapshots", err)
}

// candidatesInRepository returns the [Job.candidates] in one repository. A repository that does not exist has none.
func (j *Job) candidatesInRepository(ctx context.Context) ([]snapshot, error) {
	r, err := j.repository(ctx)
	if err == nil {
		err = r.reach(ctx)
	}
	if says(err, saysMissing) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var filter []string
	m := j.original().Machine
	for _, pool := range []string{m.Pool, cmp.Or(j.want().StartFrom, m.Pool)} {
		if filter = append(filter, "--tag=pool="+pool); !j.want().FirstOnly {
			filter = append(filter, "--host="+pool+strings.TrimPrefix(m.Name, m.Pool))
		}
	}
	all, err := r.snapshots(ctx, filter...)
	return annotate(all), err
}

// pick returns the snapshot with an ID, or one without an ID. The latest is this pool's if there is one: a copy of the pool in another
// cluster may write to the same repository.
func (j *Job) pick(all []snapshot, id string) snapshot {
	for _, tag := range []string{j.uidTag(), "pool=" + j.original().Machine.Pool, "pool=" + j.want().StartFrom} {
		for _, s := range slices.Backward(all) {
			if id == latest && slices.Contains(s.Tags, tag) || strings.HasPrefix(id, s.ID) {
				return s
			}
		}
	}
	return snapshot{}
}

// list prints a provisionr.v1.ListSnapshotsResponse as JSON.
func (j *Job) list(ctx context.Context) error {
	all, err := j.candidates(ctx)
	if err != nil {
		return err
	}
	var entries []map[string]any
	kept := j.kept(all, time.Now())
	for _, s := range all {
		entries = append(entries, map[string]any{
			"id": s.ID, "slot": s.Hostname, "time": s.Time, "inherited": !slices.Contains(s.Tags, j.uidTag()),
			"smallerThan": s.smallerThan, "kept": kept[s.ID], "lacks": s.Lacks,
		})
	}
	return json.NewEncoder(j.Out).Encode(map[string]any{"snapshots": entries, "latest": j.pick(all, latest).ID})
}

// prune applies the pool's retention, and returns the failure of the last backup or its own. It follows a failed backup too, which may
// have lacked space.
func (j *Job) prune(ctx context.Context) error {
	if !j.saves() {
		return nil
	}
	var err error
	if last := j.record(); len(j.want().Keep) > 0 && last.OpenError == "" && last.Known != "" {
		err = because("cannot remove old snapshots", j.forget(ctx, last))
	}
	if err := j.note(func(r *record) { r.PruneError = j.text(err) }); err != nil || j.Report().Error == "" {
		return err
	}
	return errors.New(j.Report().Error)
}

// forget leaves the work to the first slot that has a recent snapshot: of the pool to forget, and of the repository to prune. So pools
// and clusters agree without knowing each other, and a slot that fails is succeeded.
func (j *Job) forget(ctx context.Context, last record) error {
	r, err := j.repository(ctx)
	if err != nil {
		return err
	}
	all, err := r.snapshots(ctx, "--tag="+tendedTag, "--tag="+j.uidTag(), "--tag="+verdictsTag+j.want().Uid)
	earlier := slices.DeleteFunc(slices.Clone(all), func(s snapshot) bool {
		order := cmp.Or(cmp.Compare(s.Hostname, j.State.Machine.GetName()), slices.Compare(s.Tags, j.tags()))
		return order >= 0 || !slices.Contains(s.Tags, tendedTag) || time.Since(s.Time) > j.want().MaxAge.AsDuration()
	})
	if err != nil || slices.ContainsFunc(earlier, func(s snapshot) bool { return slices.Contains(s.Tags, j.uidTag()) }) {
		return err
	}
	due := time.Since(last.Pruned) > pruneEvery || last.SaveError != ""
	if err := r.expire(ctx, all); err != nil || len(earlier) > 0 || !due {
		return err
	}
	j.say("pruning the repository")
	if err := r.run(ctx, nil, nil, "prune"); err != nil {
		return err
	}
	return j.note(func(r *record) { r.Pruned = time.Now() })
}
