package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
)

const journalPath = stateDir + "restore.json"

// stage is what a restore does next. Each can be repeated. The numbers are stored.
type stage int

const (
	none stage = iota
	fetching
	fetched
	settingAside
	filling
	// These take a restore back whose script load has failed, or whose run was cancelled.
	clearing
	puttingBack
	// Only the work directories are left to clean up.
	ending
)

// journal is the progress of a restore.
type journal struct {
	Snapshot snapshot
	Places   []place
	Services []string
	Stage    stage
	// Failure is why it is taken back.
	Failure string
	// Run is the run that may take it back. HadNoData is set if what it replaces is a package's sample data, or half restored.
	Run       string
	HadNoData bool
	Finished  time.Time
}

func (n *journal) isDump() bool { return slices.Equal(n.Snapshot.Paths, []string{dumpName}) }

// isLive reports whether the snapshot is loaded into running services.
func (n *journal) isLive() bool { return n.Places[0].Path == "" }

// mark notes beside each path that it is in pieces.
func (n *journal) mark() error {
	return n.each(func(p place) error { return os.WriteFile(p.marker(), nil, 0o600) })
}

func (n *journal) each(do func(place) error) error {
	for _, p := range n.Places {
		if err := do(p); err != nil {
			return err
		}
	}
	return nil
}

func (j *Job) journal() (*journal, error) {
	n := &journal{}
	return n, conffile.LoadJSON(j.Host, journalPath, maxState, n)
}

// advance notes the next stage, once the work of the last is on disk.
func (j *Job) advance(n *journal, next stage) error {
	if n.Stage != none && n.Stage != next {
		if err := n.each(place.flush); err != nil {
			return err
		}
	}
	n.Stage = next
	return conffile.SaveJSON(j.Host, journalPath, n)
}

// restore replaces the data with a snapshot, or goes on with that. It leaves the services to the agent, which first repairs the pool's
// files and runs its commands.
func (j *Job) restore(ctx context.Context, id string) error {
	if last, err := j.lastFinished(); err == nil && j.runName != "" && last.Run == j.runName && !Restoring(j.Host) {
		j.say("snapshot %s is restored", last.Snapshot.ID) // The run is retried after a crash, and the agent has finished its work.
		return nil
	}
	n, err := j.fetch(ctx, id)
	if err != nil {
		return err
	}
	if n.Stage == fetched {
		n.Run, n.HadNoData = j.runName, j.unfinished() != ""
	}
	if n.isLive() {
		if err = j.loadLive(ctx, n); err == nil {
			err = j.noteFinished(n)
		}
		return cmp.Or(err, j.close(n))
	}
	if err := cmp.Or(j.stop(ctx, j.want().Services), context.Cause(ctx)); err != nil {
		return err
	}
	if err := j.advance(n, max(n.Stage, settingAside)); err != nil {
		return err
	}
	if err := j.carryOut(ctx, n); err != nil {
		return err
	}
	if n.Failure != "" {
		return cmp.Or(j.close(n), errors.New("the earlier data is back, because "+n.Failure))
	}
	return j.finish(n)
}

// carryOut does the remaining stages. If the machine reboots meanwhile, the services do not start.
func (j *Job) carryOut(ctx context.Context, n *journal) error {
	if err := cmp.Or(conffile.Apply(j.Host, &conffile.File{Path: restoringFlag}), j.bar(ctx, n.Services)); err != nil {
		return err
	}
	for n.Stage != ending {
		next, err := j.step(ctx, n)
		if err == nil {
			err = j.advance(n, next)
		}
		if err != nil {
			return because("the restore is unfinished, and the agent goes on with it", err)
		}
	}
	if n.Failure != "" && j.lacks() { // The services stay barred.
		return conffile.Remove(j.Host, restoringFlag)
	}
	return j.unbar(ctx)
}

// step does the work of a stage, and returns the next. Only a script can be cancelled.
func (j *Job) step(ctx context.Context, n *journal) (stage, error) {
	anyway := context.WithoutCancel(ctx)
	switch {
	case n.Stage == settingAside:
		if err := n.mark(); err != nil {
			return none, err
		}
		return filling, n.each(func(p place) error { return p.move(anyway, p.Path, p.aside()) })
	case n.Stage == filling && !n.isDump():
		return ending, n.each(func(p place) error { return p.move(anyway, p.fetched(p.Path), p.Path) })
	case n.Stage == puttingBack:
		return ending, n.each(func(p place) error { return p.move(anyway, p.aside(), p.Path) })
	}
	// Whatever the paths have now, the script load has written. It may have started a service.
	err := j.stop(anyway, j.want().Services)
	if err == nil {
		err = n.each(func(p place) error { return cmp.Or(p.move(anyway, p.Path, p.rejected()), os.RemoveAll(p.rejected())) })
	}
	if err != nil || n.Stage == clearing {
		return puttingBack, err
	}
	if n.Failure = j.text(j.loadPaths(ctx, n)); n.Failure != "" {
		return clearing, nil
	}
	return ending, nil
}

// loadPaths gives the script load an empty directory for each path that was not a file.
func (j *Job) loadPaths(ctx context.Context, n *journal) error {
	user, err := j.account()
	if err != nil {
		return err
	}
	err = n.each(func(p place) error {
		if err := makeLike(p.Path, p.aside()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return cmp.Or(os.Mkdir(p.Path, 0o700), os.Lchown(p.Path, user.UID, user.GID))
	})
	if err != nil {
		return err
	}
	return cmp.Or(j.load(ctx, n), n.each(func(p place) error {
		if !j.hasData(p.Path) {
			return fmt.Errorf("the script load left %s empty", p.Path)
		}
		return nil
	}))
}

func (j *Job) load(ctx context.Context, n *journal) error {
	dump, err := os.Open(n.Places[0].fetched(dumpName))
	if err != nil {
		return err
	}
	defer dump.Close()
	j.say("loading the dump")
	return j.script(ctx, "load", j.want().Load, dump, nil)
}

// loadLive loads a dump into the running services. What they have may be too damaged to be dumped, but lack of space is no excuse.
func (j *Job) loadLive(ctx context.Context, n *journal) error {
	p := n.Places[0]
	if _, err := os.Lstat(p.aside()); err == nil { // An earlier attempt may have loaded a part.
		return j.loadOver(ctx, n)
	}
	aside, err := os.Create(p.rejected())
	if err != nil {
		return err
	}
	defer aside.Close()
	err = cmp.Or(j.dump(ctx, aside), aside.Sync())
	if _, cannotWrite := errors.AsType[*fs.PathError](err); cannotWrite || ctx.Err() != nil {
		return because("cannot keep the present data, so nothing was replaced", cmp.Or(err, ctx.Err()))
	} else if err != nil {
		j.say("the present data cannot be kept whole: %v", err)
	}
	if err := cmp.Or(os.Rename(aside.Name(), p.aside()), p.flush()); err != nil {
		return err
	}
	j.say("a dump of the replaced data is in %s", p.aside())
	return j.loadOver(ctx, n)
}

// halfLoaded says, from the start of a load into running services until its success, why their data is not backed up.
func (j *Job) halfLoaded() once.Note { return once.Note{Host: j.Host, Path: stateDir + "half-loaded"} }

func (j *Job) loadOver(ctx context.Context, n *journal) error {
	note := j.halfLoaded()
	warning := fmt.Sprintf("the data may be half replaced: restore again, or load %s by hand and remove %s", n.Places[0].aside(), note.Path)
	if err := note.Write(warning); err != nil {
		return err
	}
	if err := j.load(ctx, n); err != nil {
		return cmp.Or(because(warning, err), j.note(func(r *record) { r.SaveError = warning }))
	}
	return cmp.Or(note.Remove(), j.note(func(r *record) {
		if strings.HasSuffix(r.SaveError, note.Path) {
			r.SaveError = ""
		}
	}))
}

func (j *Job) finish(n *journal) (err error) {
	if j.record().Snapshot == "" {
		err = j.noteSnapshot(n.Snapshot.ID, n.Snapshot.Time)
	}
	for _, p := range n.Places {
		for _, marker := range markers(p.Path) {
			err = cmp.Or(err, os.Remove(marker))
		}
	}
	if err := cmp.Or(err, j.origin().Write(settled), j.noteFinished(n)); err != nil {
		return err
	}
	err = j.close(n)
	for _, p := range n.Places {
		if _, err := os.Lstat(p.aside()); err == nil {
			j.say("what %s had is in %s until you delete it", p.Path, p.aside())
		}
	}
	j.say("snapshot %s is restored", n.Snapshot.ID)
	return err
}
