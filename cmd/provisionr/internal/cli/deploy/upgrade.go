package deploy

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
)

const (
	upgradeSnapshot  = dataDir + "/before-upgrade.snapshot"
	unfinishedNotice = "the new version's features are off: `provisionr cluster upgrade --finish` switches them on, " +
		"and `--back` returns to the old version"
)

// NewUpgrade returns the command `cluster upgrade`, which upgrades the servers listed in a cluster file (cluster.yaml) over SSH.
//
// An upgrade has two stages, because old binaries cannot run once the cluster's feature level (the version of its enabled feature set)
// has risen. First the servers restart with the new binary, but with the level pinned. Then --finish removes the pin, or --back
// restores the old binary. Names passed to shell.run, such as "back_up", are functions in host.sh.
func NewUpgrade(o *session.Options) *cobra.Command {
	d := &deployment{}
	var finish, back bool
	run := func(ctx context.Context) error {
		switch {
		case finish:
			return d.finish(ctx)
		case back:
			return d.back(ctx)
		}
		return d.upgrade(ctx)
	}
	cmd := d.command(o, run, &cobra.Command{
		Use:   "upgrade",
		Short: "Upgrade the servers over SSH to this program's version, one at a time",
		Long: `Upgrade the servers in the file of "provisionr cluster up" to this program's version.

The command checks the stored objects, asks, takes a backup, and restarts one server at a time, the leader last. It stops at the
first that is not healthy. You can interrupt and repeat it.

The new version's features stay off, so that --back can return to the old version. --finish switches them on, for good.`,
	})
	d.releaseFlag(cmd)
	cmd.Flags().BoolVar(&finish, "finish", false, "switch the new version's features on; the old version can then no longer run")
	cmd.Flags().BoolVar(&back, "back", false, "return to the version that ran before the upgrade")
	cmd.MarkFlagsMutuallyExclusive("finish", "back", "release")
	return cmd
}

// upgraded reports whether the server runs the new release of an unfinished upgrade, and so has a release to roll back to.
func (h *host) upgraded() bool { return h.previous.program != "" && h.previous.program != h.program }

// requireHealthyCluster returns the cluster's feature level and members. It fails unless the cluster file lists exactly these members,
// and all of them are healthy.
func (d *deployment) requireHealthyCluster(ctx context.Context) (level uint32, members []member, err error) {
	if level, err = d.featureLevel(ctx); err != nil {
		return 0, nil, err
	}
	if members, err = d.hosts.members(ctx); err != nil {
		return 0, nil, err
	}
	for _, m := range members {
		if h := d.hosts.named(m.name); h == nil || !h.isMember() {
			return 0, nil, errs.New(errs.Conflict, "%s does not list the host of the server %s at %s", d.path, m.name, m.api).
				WithHint("list it, or first change the servers with `provisionr cluster up`")
		}
	}
	// Wait if all services are running, because the cluster may not yet have noticed a server that an interrupted command restarted.
	if _, err = d.hosts.leaderIfHealthy(members); err != nil && len(d.hosts.serving()) == len(d.hosts) {
		_, err = d.hosts.awaitHealthy(ctx)
	}
	return level, members, err
}

func (d *deployment) upgrade(ctx context.Context) error {
	level, members, err := d.requireHealthyCluster(ctx)
	if err != nil {
		return err
	}
	old, err := d.stage(ctx)
	if err != nil {
		return err
	}
	if len(old) > 0 {
		if err := d.switchOver(ctx, old, level, members); err != nil {
			return err
		}
	}
	// An interrupted command may have switched a server to the new binary without detaching its service from the OS package.
	if err := d.hosts.each(func(ctx context.Context, h *host) error { return h.updateServiceOwner(ctx) })(ctx); err != nil {
		return err
	}
	d.say("all servers run %s", d.releases[d.hosts[0].architecture].origin)
	if packaged := old.where(func(h *host) bool { return h.packaged }); len(packaged) > 0 {
		d.say("on %s the server now runs from %s, and needs the package only for --back", packaged, releasesDir)
	}
	if len(d.hosts.where((*host).pinsFeatureLevel)) > 0 {
		d.say(unfinishedNotice)
	}
	return nil
}

// stage copies the new release to the hosts that run a different release, and returns these hosts.
func (d *deployment) stage(ctx context.Context) (old hosts, err error) {
	var wanted *release
	for _, h := range d.hosts {
		if wanted, err = d.localRelease(ctx, h.architecture); err != nil {
			return nil, err
		}
		running, err := h.release(ctx, h.program)
		if err != nil {
			return nil, err
		}
		if running.digest != wanted.digest {
			old = append(old, h)
		}
	}
	if len(old) == 0 {
		return nil, nil
	}
	return old, d.runStep(ctx, step{fmt.Sprintf("copy %s to %s", wanted.origin, old), old.each(func(ctx context.Context, h *host) error {
		if err := checkSystem(ctx, h); err != nil {
			return err
		}
		return h.install(ctx, d.releases[h.architecture])
	})})
}

// switchOver prints the result of the new version's upgrade check. After confirmation, it saves a snapshot and restarts the old hosts
// with the new release. The feature level stays pinned, so that a rollback remains possible.
func (d *deployment) switchOver(ctx context.Context, old hosts, level uint32, members []member) error {
	wanted := func(h *host) service { return service{program: d.releases[h.architecture].program(), pinLevel: true} }
	first := old[0]
	next, err := first.version(ctx, wanted(first).program)
	differences, checkErr := first.shell.run(ctx, "differences", wanted(first).program, first.ownAPI())
	if err := cmp.Or(err, checkErr); err != nil {
		return fmt.Errorf("cannot check the stored objects with the new version: %w", err)
	}
	d.say("%s", strings.TrimSpace(differences))
	for _, m := range members {
		d.say("%s runs version %s", m.name, m.version)
	}
	backUp := step{fmt.Sprintf("back up the state to %s on %s", upgradeSnapshot, old), old.each(func(ctx context.Context, h *host) error {
		_, err := h.shell.run(ctx, "back_up", h.program, h.ownAPI(), upgradeSnapshot)
		// If an earlier upgrade is still unfinished, keep its record, so that --back returns to the version from before both upgrades.
		if err != nil || (h.upgraded() && h.previous.level == level) {
			return err
		}
		running, err := h.release(ctx, h.program)
		if err == nil {
			_, err = h.shell.run(ctx, "remember", previous{h.program, running.digest, level}.String())
		}
		return err
	})}
	err = d.confirmAndRun(ctx, backUp, d.rollingRestart(old, "with version "+next, wanted))
	if upgraded := d.hosts.where((*host).upgraded); err != nil && len(upgraded) > 0 {
		d.say("upgraded so far: %s. Repeat the command to go on, or add --back", upgraded)
	}
	return err
}

// finish implements --finish: it restarts the servers without the pin on the feature level, which enables the new features.
func (d *deployment) finish(ctx context.Context) error {
	_, members, err := d.requireHealthyCluster(ctx)
	if err != nil {
		return err
	}
	for _, m := range members {
		if first := members[0]; m.version != first.version {
			return errs.New(errs.Conflict, "cannot finish: %s runs version %s, and %s runs %s", first.name, first.version, m.name, m.version).
				WithHint("first run `provisionr cluster upgrade` without --finish")
		}
	}
	pinned := d.hosts.where((*host).pinsFeatureLevel)
	withoutPin := func(h *host) service { return service{program: h.program} }
	if err := d.restartAndPrune(ctx, pinned, "with the new features on and no way back", withoutPin); err != nil {
		return err
	}
	level, err := d.featureLevel(ctx)
	if err == nil {
		d.say("all servers run version %s, at feature level %d; `provisionr agents upgrade all` upgrades the machines' agents", members[0].version, level)
	}
	return err
}

// back implements --back: it restarts the upgraded servers with their previous release.
func (d *deployment) back(ctx context.Context) error {
	for _, h := range d.hosts.where((*host).upgraded) {
		// If the new version has overwritten the old binary, starting it without the pin would enable the new features irreversibly.
		if r, err := h.release(ctx, h.previous.program); err != nil || r.digest != h.previous.digest {
			return errs.New(errs.Conflict, "cannot go back: on %s, %s is no longer the old version", h.name, h.previous.program).
				WithHint("install the old package there again")
		}
	}
	earlier := func(h *host) service { return service{program: h.previous.program} }
	// First roll back the servers that are down, because the cluster may have no leader without them. That is safe without querying the
	// feature level, which cannot have risen while these servers pin it.
	failed := d.hosts.where(func(h *host) bool { return h.isMember() && h.upgraded() && h.pinsFeatureLevel() && !h.serving })
	if err := d.startStopped(ctx, failed, earlier); err != nil {
		return err
	}
	level, _, err := d.requireHealthyCluster(ctx)
	if err != nil {
		return err
	}
	if len(d.hosts.where(func(h *host) bool { return h.previous.level == level })) == 0 {
		return errs.New(errs.Conflict, "cannot go back: no upgrade is under way, and the feature level is %s", version.Level(level)).
			WithHint("`provisionr cluster upgrade --release DIR` installs any version that knows this level")
	}
	if err := d.restartAndPrune(ctx, d.hosts.where((*host).upgraded), "with the version from before the upgrade", earlier); err != nil {
		return err
	}
	members, err := d.hosts.members(ctx)
	for _, m := range members {
		d.say("%s runs version %s", m.name, m.version)
	}
	return err
}

// restartAndPrune restarts the targets one at a time, and then deletes the unused releases from all hosts.
func (d *deployment) restartAndPrune(ctx context.Context, targets hosts, how string, wanted func(*host) service) error {
	if len(targets) > 0 {
		if err := d.confirmAndRun(ctx, d.rollingRestart(targets, how, wanted)); err != nil {
			return err
		}
	}
	return d.hosts.each(func(ctx context.Context, h *host) error {
		_, err := h.shell.run(ctx, "settle", h.program)
		return err
	})(ctx)
}
