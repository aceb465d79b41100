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

// restoringFlag lets barred units start during a restore, because the script load may need them. A reboot removes it.
const restoringFlag = "/run/provisionr-agent/restoring"

func barFile(unit string) string { return systemdunit.Dir + unit + ".d/provisionr-restore.conf" }

// bar keeps units from starting, whatever asks for them. They need not be installed yet.
func (j *Job) bar(ctx context.Context, units []string) (err error) {
	content := []byte("[Unit]\nConditionPathExists=" + restoringFlag + "\n")
	for _, unit := range withTemplates(units) {
		err = cmp.Or(err, conffile.Apply(j.Host, &conffile.File{Path: barFile(unit), Content: content}))
	}
	return cmp.Or(err, j.Host.Units.DaemonReload(context.WithoutCancel(ctx)))
}

// withTemplates adds the template of each service. A unit such as postgresql.service starts its instances even if it is barred itself.
func withTemplates(units []string) (all []string) {
	for _, unit := range units {
		if name, ok := strings.CutSuffix(unit, ".service"); ok && !strings.Contains(name, "@") {
			all = append(all, name+"@.service")
		}
	}
	return append(all, units...)
}

// barred returns the barred units, including those that the pool no longer lists.
func (j *Job) barred() (units []string, err error) {
	dirs, err := conffile.Dirs(j.Host, systemdunit.Dir, "*.d")
	for _, dir := range dirs {
		if unit := strings.TrimSuffix(dir, ".d"); conffile.Exists(j.Host, barFile(unit)) {
			units = append(units, unit)
		}
	}
	return units, err
}

// unbar lets all units start again.
func (j *Job) unbar(ctx context.Context) error {
	units, err := j.barred()
	if len(units) == 0 {
		return err
	}
	// The flag comes first: if this process dies before the reload, systemd still has the conditions.
	err = cmp.Or(err, conffile.Apply(j.Host, &conffile.File{Path: restoringFlag}))
	for _, unit := range units {
		err = cmp.Or(err, conffile.Remove(j.Host, barFile(unit)))
	}
	return cmp.Or(err, j.Host.Units.DaemonReload(context.WithoutCancel(ctx)))
}

// barrier bars the services of a machine that is to start from a backup. A package enables its service, so a reboot would start it
// without data. The survey cannot do this, because it may have to wait for file systems, which follow the packages.
type barrier struct{ *Job }

// Name implements converge.Resource.
func (barrier) Name() string { return "data/barrier" }

// Before implements converge.Preceding.
func (barrier) Before() []string { return []string{"package"} }

// plan returns the units that have yet to be barred, or whether all bars are to be lifted. A unit that runs is never barred, and a
// restore that has begun looks after the bars itself.
func (b barrier) plan(ctx context.Context) (add []string, lift bool, err error) {
	if Restoring(b.Host) {
		return nil, false, nil
	}
	note, errNote := b.origin().Read()
	barred, err := b.barred()
	if err := cmp.Or(errNote, err); err != nil {
		return nil, false, err
	}
	if note == "" {
		note = survey(b).finding()
	}
	if note == settled || !b.starts() {
		return nil, len(barred) > 0, nil
	}
	skip := append(barred, b.running(ctx, b.want().Services)...)
	return slices.DeleteFunc(slices.Clone(b.want().Services), func(unit string) bool { return slices.Contains(skip, unit) }), false, nil
}

// Check implements converge.Resource.
func (b barrier) Check(ctx context.Context) (converge.Diff, error) {
	add, lift, err := b.plan(ctx)
	switch {
	case lift:
		return converge.Diff{Text: "let the services start, since they no longer wait for a backup", Routine: true}, nil
	case len(add) > 0:
		return converge.Diff{Text: "keep " + strings.Join(add, ", ") + " from starting without data", Routine: true}, nil
	}
	return converge.Diff{}, err
}

// Apply implements converge.Resource.
func (b barrier) Apply(ctx context.Context) error {
	add, lift, err := b.plan(ctx)
	switch {
	case lift:
		return b.unbar(ctx)
	case len(add) > 0:
		return cmp.Or(b.bar(ctx, add), conffile.Remove(b.Host, restoringFlag))
	}
	return err
}
