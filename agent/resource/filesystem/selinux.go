package filesystem

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
)

// mount starts the file system's mount unit. Under SELinux it first labels the mount point, and afterwards a newly made file system.
func (f *filesystem) mount(ctx context.Context) error {
	if !f.host.HasSELinux() {
		return f.host.Units.Start(ctx, f.unit)
	}
	if !conffile.Exists(f.host, f.want.Path) {
		if err := conffile.ApplyDir(f.host, &conffile.File{Path: f.want.Path, Mode: 0o755}); err != nil {
			return err
		}
	}
	// Debian's policy allows no mount on a service's own directory.
	if err := f.host.LabelAs("mnt_t", f.want.Path); err != nil {
		return err
	}
	if err := f.host.Units.Start(ctx, f.unit); err != nil || slices.Contains(f.want.Options, "ro") {
		return err
	}
	if err := f.labelNew(ctx); err != nil {
		// Unmount, because the next run would consider a mounted file system done and not retry the labeling.
		return errors.Join(err, f.host.Units.Stop(ctx, f.unit))
	}
	return nil
}

// labelNew labels a freshly made file system, which confined services could not use while it is unlabeled. An existing label is not
// changed.
func (f *filesystem) labelNew(ctx context.Context) error {
	current, err := command.Run(ctx, f.host, host.Command{Path: "stat", Args: []string{"--format=%C", f.want.Path}})
	if err != nil || !strings.Contains(string(current), ":unlabeled_t") {
		return err
	}
	return f.host.Label("-i", f.want.Path+"/lost+found", f.want.Path)
}

// unmount removes a unit, and gives the directory below the mount its usual label again.
func unmount(ctx context.Context, h *host.Host, unit string) error {
	if err := systemdunit.Remove(ctx, h, unit); err != nil {
		return err
	}
	return h.Label("-i", host.PathForUnit(unit, "mount"))
}
