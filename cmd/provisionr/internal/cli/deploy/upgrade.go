package deploy

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
)

const upgradeSnapshot = dataDir + "/before-upgrade.snapshot"

// NewUpgrade returns the command `cluster upgrade`, which upgrades the servers listed in a cluster file (cluster.yaml) over SSH.
//
// An upgrade has two stages, because old binaries cannot run once the cluster's feature level (the version of its enabled feature set)
// has risen. First the servers restart with the new binary, which holds the level. Then --finish raises it, or --back restores the old
// binary. Names passed to shell.run, such as "back_up", are functions in host.sh.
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

The new version's features stay off, so that --back can return to the old version. --finish switches them on, for good.
It restarts nothing, and also finishes an upgrade that you made by hand: without a file, it uses the current context.

Servers that are older than the previous version restart all at once, and cannot go back.`,
	})
	overSSH := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		_, err := os.Stat(d.path)
		usesContext := err != nil || cmd.Flags().Changed("context") || cmd.Flags().Changed("server")
		if finish && usesContext && !cmd.Flags().Changed("file") {
			return o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
				return finishUpgrade(ctx, c, o.Streams, d.yes)
			})(cmd, args)
		}
		return overSSH(cmd, args)
	}
	d.releaseFlag(cmd)
	cmd.Flags().BoolVar(&finish, "finish", false, "switch the new version's features on; the old version can then no longer run")
	cmd.Flags().BoolVar(&back, "back", false, "return to the version that ran before the upgrade")
	cmd.MarkFlagsMutuallyExclusive("finish", "back", "release")
	return cmd
}

// upgraded reports whether the server runs the new release of an unfinished upgrade, and so has a release to roll back to.
func (h *host) upgraded() bool { return h.previous.program != "" && h.previous.program != h.program }

// canGoBack reports whether the release from before the upgrade can run beside this one. Otherwise, the feature level has risen by
// itself to that of the previous release.
func (h *host) canGoBack() bool { return h.previous.level >= version.Previous.Level }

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
	d.remindToFinish()
	return nil
}

// remindToFinish says what is left to do if an upgrade is unfinished.
func (d *deployment) remindToFinish() {
	upgraded := d.hosts.where((*host).upgraded)
	if len(upgraded) == 0 {
		return
	}
	notice := "the new version's features are off: `provisionr cluster upgrade --finish` switches them on"
	if upgraded[0].canGoBack() {
		notice += ", and `--back` returns to the old version"
	}
	d.say("%s", notice)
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
// with the new release.
func (d *deployment) switchOver(ctx context.Context, old hosts, level uint32, members []member) error {
	wanted := func(h *host) string { return d.releases[h.architecture].program() }
	first := old[0]
	next, err := first.version(ctx, wanted(first))
	differences, checkErr := first.shell.run(ctx, "differences", wanted(first), first.ownAPI())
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
	if level < version.Previous.Level {
		what := fmt.Sprintf("restart %s with version %s, all at once and with no way back; the machines keep running", old, next)
		return d.confirmAndRun(ctx, backUp, step{what, old.each(func(ctx context.Context, h *host) error { return h.restart(ctx, wanted(h)) })})
	}
	err = d.confirmAndRun(ctx, backUp, d.rollingRestart(old, "with version "+next, wanted))
	if upgraded := d.hosts.where((*host).upgraded); err != nil && len(upgraded) > 0 {
		d.say("upgraded so far: %s. Repeat the command to go on, or add --back", upgraded)
	}
	return err
}

// back implements --back: it restarts the upgraded servers with their previous release.
func (d *deployment) back(ctx context.Context) error {
	for _, h := range d.hosts.where((*host).upgraded) {
		if !h.canGoBack() {
			return errs.New(errs.Conflict, "cannot go back to feature level %s", version.Level(h.previous.level)).
				WithHint("restore %s with the old version: see docs/how-to/servers/recover.md", upgradeSnapshot)
		}
		if r, err := h.release(ctx, h.previous.program); err != nil || r.digest != h.previous.digest {
			return errs.New(errs.Conflict, "cannot go back: on %s, %s is no longer the old version", h.name, h.previous.program).
				WithHint("install the old package there again")
		}
	}
	earlier := func(h *host) string { return h.previous.program }
	// First roll back the servers that are down, because the cluster may have no leader without them. If the feature level has risen, the
	// old version refuses to start.
	failed := d.hosts.where(func(h *host) bool { return h.isMember() && h.upgraded() && !h.serving })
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
	if upgraded := d.hosts.where((*host).upgraded); len(upgraded) > 0 {
		if err := d.confirmAndRun(ctx, d.rollingRestart(upgraded, "with the version from before the upgrade", earlier)); err != nil {
			return err
		}
	}
	if err := d.pruneReleases(ctx); err != nil {
		return err
	}
	members, err := d.hosts.members(ctx)
	for _, m := range members {
		d.say("%s runs version %s", m.name, m.version)
	}
	return err
}

// pruneReleases forgets the upgrade on all hosts, and deletes the releases that they no longer run.
func (d *deployment) pruneReleases(ctx context.Context) error {
	return d.hosts.each(func(ctx context.Context, h *host) error {
		_, err := h.shell.run(ctx, "settle", h.program)
		return err
	})(ctx)
}
