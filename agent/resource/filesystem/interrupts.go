package filesystem

import (
	"context"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// interruptions describes how mounting would disturb running services, so that the agent first gets the servers' permission. That applies
// to a remount with new options, and to a new mount that hides existing files. It returns nothing for restoring a lost mount or mounting on
// an empty directory.
func (f *filesystem) interruptions(ctx context.Context) (interruption.List, error) {
	p, err := f.plan()
	if err != nil || p.missing != "" {
		return nil, err
	}
	if !p.make {
		if differs, err := f.mountDiffers(p.uuid); err != nil || !differs {
			return nil, err
		}
	}
	if p.mounted {
		return f.pool.Disturb(ctx, "mount "+f.want.Path+" again", "its options change")
	}
	if covers, err := f.wouldHideFiles(); err != nil || !covers {
		return nil, err
	}
	return f.pool.Disturb(ctx, "mount over what is in "+f.want.Path, "the file system is new")
}

// wouldHideFiles reports whether mounting would hide existing files.
func (f *filesystem) wouldHideFiles() (bool, error) {
	files, err := conffile.List(f.host, f.want.Path, "*")
	if err != nil || len(files) > 0 {
		return len(files) > 0, err
	}
	dirs, err := conffile.Dirs(f.host, f.want.Path, "*")
	return len(dirs) > 0, err
}

// interruptions describes the unmounting of the file systems that were removed from the manifest, if any of them is mounted.
func (l *unlisted) interruptions(ctx context.Context) (interruption.List, error) {
	units, err := l.find()
	if err != nil {
		return nil, err
	}
	var mounted []string
	for _, unit := range units {
		stops, err := systemdunit.Stops(ctx, l.host, unit)
		if err != nil {
			return nil, err
		}
		if stops {
			mounted = append(mounted, unit)
		}
	}
	if len(mounted) == 0 {
		return nil, nil
	}
	return l.pool.Disturb(ctx, "unmount "+strings.Join(mounted, ", "), "no longer listed")
}
