package file

import (
	"context"
	"path"

	"github.com/provisionr/provisionr/agent/resource/internal/starts"
)

// Interrupts implements converge.Interrupting: services that run are restarted for what the file will hold, unless that is what
// they were started with. A file waits with the others of its services, also where the one that runs is not its own: a service that
// is down must not be started on half of a change.
func (f *file) Interrupts(ctx context.Context) (string, error) {
	return f.interrupts(ctx, map[string]bool{})
}

func (f *file) interrupts(ctx context.Context, seen map[string]bool) (string, error) {
	seen[f.want.Path] = true
	sum, err := f.sum()
	if err != nil || sum == "" {
		return "", err
	}
	units, err := f.pool.Restarted(ctx, f.want.Path, sum)
	if err != nil || len(units) > 0 {
		return starts.Restart(units, f.want.Path+" changes"), err
	}
	with, err := f.pool.With(f.want.Path, sum)
	if err != nil {
		return "", err
	}
	for _, path := range with {
		other := f.files[path]
		// One that cannot be made says so itself.
		if other == nil || seen[path] || !other.want.Absent && other.fill(ctx) != nil {
			continue
		}
		if what, err := other.interrupts(ctx, seen); what != "" || err != nil {
			return what, err
		}
	}
	return "", nil
}

// sum returns the hash of what will be read at the path, or "" where no service is restarted for it.
func (f *file) sum() (string, error) {
	switch target := f.spec.GetLink(); {
	case !f.pool.Watches(f.want.Path):
		return "", nil
	case f.want.Absent:
		return starts.Absent, nil
	case f.spec.GetDirectory():
		return "", nil
	case target != "":
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(f.want.Path), target)
		}
		now, err := starts.Hash(f.host, []string{target})
		return now[target], err
	}
	return starts.Sum(f.want.Content), nil
}

// recordPendingWrite notes that the file will be written.
func (f *file) recordPendingWrite() error {
	sum, err := f.sum()
	if err != nil || sum == "" {
		return err
	}
	return f.pool.Begin(f.want.Path, sum)
}
