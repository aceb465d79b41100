package filesystem

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
)

// unitHead begins our mount units.
const unitHead = systemdunit.Header + "[Unit]\nDescription=File system of provisionr\n"

// unlisted unmounts file systems that are no longer listed. Their data stays on the disks.
type unlisted struct {
	host *host.Host
	pool *starts.Pool
	// wanted holds the units of the listed file systems.
	wanted map[string]bool
}

// Name implements converge.Resource. The kind is separate, so that users of file systems do not wait for unmounts.
func (l *unlisted) Name() string { return "mount/left" }

// Traits implements converge.Resource. Unlisted services must stop using the file system first.
func (*unlisted) Traits() converge.Traits { return converge.Traits{After: []string{"service"}} }

// find returns the unlisted mount units, nested ones first.
func (l *unlisted) find() ([]string, error) {
	units, err := systemdunit.Leftovers(l.host, unitHead, l.wanted, "mount")
	slices.SortFunc(units, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	return units, err
}

// Check implements converge.Resource.
func (l *unlisted) Check(context.Context) (converge.Change, error) {
	units, err := l.find()
	if err != nil || len(units) == 0 {
		return converge.Change{}, err
	}
	return converge.Change{
		Diff:          textdiff.Bound("file systems that are not listed: " + strings.Join(units, ", ")),
		Interruptions: l.interruptions,
	}, nil
}

// Apply implements converge.Resource.
func (l *unlisted) Apply(ctx context.Context) error {
	units, err := l.find()
	for _, unit := range units {
		if e := unmount(ctx, l.host, unit); e != nil {
			err = errors.Join(err, errs.New(errs.Unavailable, "cannot unmount %s: %w", unit, e).
				WithHint("run fuser -vm on the machine to see what uses it; the data on the disk is kept"))
		}
	}
	return err
}
