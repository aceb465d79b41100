package backup

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
)

// restoringFlag is a file that lets blocked units start during a restore, because the backups.load script may need them. A reboot
// removes it.
const restoringFlag = "/run/provisionr-agent/restoring"

func blockingDropIn(unit string) string { return systemdunit.Dir + unit + ".d/provisionr-restore.conf" }

// blockUnits prevents systemd units from starting, with a drop-in that makes them conditional on restoringFlag. The units need not be
// installed yet.
func (j *Job) blockUnits(ctx context.Context, units []string) (err error) {
	content := []byte("[Unit]\nConditionPathExists=" + restoringFlag + "\n")
	for _, unit := range withTemplates(units) {
		err = cmp.Or(err, conffile.Apply(j.Host, &conffile.File{Path: blockingDropIn(unit), Content: content}))
	}
	return cmp.Or(err, j.Host.Units.DaemonReload(context.WithoutCancel(ctx)))
}

// withTemplates adds the template unit of each service, because a unit such as postgresql.service starts its instances even if it is
// blocked itself.
func withTemplates(units []string) (all []string) {
	for _, unit := range units {
		if name, ok := strings.CutSuffix(unit, ".service"); ok && !strings.Contains(name, "@") {
			all = append(all, name+"@.service")
		}
	}
	return append(all, units...)
}

// blockedUnits returns the blocked units, including those that were removed from the manifest.
func (j *Job) blockedUnits() (units []string, err error) {
	dirs, err := conffile.Dirs(j.Host, systemdunit.Dir, "*.d")
	for _, dir := range dirs {
		if unit := strings.TrimSuffix(dir, ".d"); conffile.Exists(j.Host, blockingDropIn(unit)) {
			units = append(units, unit)
		}
	}
	return units, err
}

// unblockUnits lets all units start again.
func (j *Job) unblockUnits(ctx context.Context) error {
	units, err := j.blockedUnits()
	if len(units) == 0 {
		return err
	}
	// The flag comes first: if this process dies before the reload, systemd still has the conditions.
	err = cmp.Or(err, conffile.Apply(j.Host, &conffile.File{Path: restoringFlag}))
	for _, unit := range units {
		err = cmp.Or(err, conffile.Remove(j.Host, blockingDropIn(unit)))
	}
	return cmp.Or(err, j.Host.Units.DaemonReload(context.WithoutCancel(ctx)))
}

// barrier is a resource that blocks the services of a machine that still has to be restored from a backup. It runs before packages are
// installed, because a package enables its service and a reboot would then start it without data. The survey resource, which decides
// whether to restore, can come too late for this: it may have to wait for file systems, which come after packages.
type barrier struct{ *Job }

// Name implements converge.Resource.
func (barrier) Name() string { return "data/barrier" }

// Traits implements converge.Resource.
func (barrier) Traits() converge.Traits { return converge.Traits{Before: []string{"package"}} }

// plan returns the units that still have to be blocked. If the machine needs no restore, it sets lift instead, which means that all
// units should be unblocked. It never blocks a running unit. It returns nothing during a restore, which manages the blocks itself.
func (b barrier) plan(ctx context.Context) (add []string, lift bool, err error) {
	if Restoring(b.Host) {
		return nil, false, nil
	}
	decision, errNote := b.restoreDecision().Read()
	blocked, err := b.blockedUnits()
	if err := cmp.Or(errNote, err); err != nil {
		return nil, false, err
	}
	// A dump without paths needs running services, from which the gate keeps the clients.
	if b.finding(decision) == noRestoreNeeded || len(b.config().Paths) == 0 {
		return nil, len(blocked) > 0, nil
	}
	skip := append(blocked, b.running(ctx, b.config().Services)...)
	return slices.DeleteFunc(slices.Clone(b.config().Services), func(unit string) bool { return slices.Contains(skip, unit) }), false, nil
}

// Check implements converge.Resource.
func (b barrier) Check(ctx context.Context) (converge.Change, error) {
	add, lift, err := b.plan(ctx)
	switch {
	case lift:
		return converge.Change{Diff: "let the services start, since they no longer wait for a backup", Routine: true}, nil
	case len(add) > 0:
		return converge.Change{Diff: "keep " + strings.Join(add, ", ") + " from starting without data", Routine: true}, nil
	}
	return converge.Change{}, err
}

// Apply implements converge.Resource.
func (b barrier) Apply(ctx context.Context) error {
	add, lift, err := b.plan(ctx)
	switch {
	case lift:
		return b.unblockUnits(ctx)
	case len(add) > 0:
		return cmp.Or(b.blockUnits(ctx, add), conffile.Remove(b.Host, restoringFlag))
	}
	return err
}
