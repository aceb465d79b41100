package download

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/interruption"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// unlistedDownloads returns a resource for each installed download that is no longer listed.
func unlistedDownloads(h *host.Host, pool *agentv1.PoolComponent, services *starts.Pool) []converge.Resource {
	names, err := conffile.List(h, recordsDir, "*.json")
	if err != nil {
		return nil // each download's Check reports the error
	}
	listed, places := make(map[string]bool), resource.Places(pool)
	for _, d := range pool.GetDownloads() {
		listed[recordPath(d.Path)] = true
	}
	var list []converge.Resource
	for _, name := range names {
		if name = recordsDir + "/" + name; listed[name] {
			continue
		}
		var n installRecord
		if conffile.LoadJSON(h, name, maxRecordSize, &n) == nil && n.Known && !places[n.Path] {
			// A single file must not stay beside its successor, because a service may load the whole directory.
			late := (n.Tree || !places[path.Dir(n.Path)]) && services.IsOldContent(n.Path) && isUnused(n.Path, services)
			list = append(list, &unlisted{host: h, record: n, pool: services, late: late})
		}
	}
	return list
}

// isUnused reports whether no service runs code from a download.
func isUnused(download string, services *starts.Pool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	units, err := services.Using(ctx, download)
	return err == nil && len(units) == 0
}

// unlisted is the resource for a download that was removed from the manifest. It deletes the download and restores any file that it had
// replaced. An unpacked directory is left in place if others have added or changed files in it.
type unlisted struct {
	host   *host.Host
	record installRecord
	pool   *starts.Pool
	// late means that it is removed only after the services have accepted the change, because a removal cannot be taken back.
	late bool
}

// Name implements converge.Resource. Services come after the kind "download", so a late removal has another.
func (g *unlisted) Name() string {
	if g.late {
		return "old-download/" + g.record.Path
	}
	return "download/" + g.record.Path
}

// Traits implements converge.Resource. Unlisted services stop before their programs are removed.
func (g *unlisted) Traits() converge.Traits {
	if g.late {
		return converge.Traits{After: []string{"download", "file", "service"}, WaitsForAll: true, Retires: true}
	}
	return converge.Traits{After: []string{"service/left"}, Retires: true}
}

// Check implements converge.Resource.
func (g *unlisted) Check(context.Context) (converge.Change, error) {
	if !conffile.Exists(g.host, recordPath(g.record.Path)) {
		return converge.Change{}, nil
	}
	text, what := g.record.Path+" is not listed any more", conffile.DescribeGiveBack(g.host, g.record.Path)
	if g.record.Tree {
		other, err := g.addedFile()
		if err != nil {
			return converge.Change{}, err
		}
		if what = "it will be removed"; other != "" {
			what = "it is kept, because " + other + " is not from the archive"
		}
	}
	if what != "" {
		text += ": " + what
	}
	return converge.Change{Diff: text, Interruptions: g.interruptions}, nil
}

// interruptions returns the restarts of the services that run code from the download.
func (g *unlisted) interruptions(ctx context.Context) (interruption.List, error) {
	units, err := g.pool.Using(ctx, g.record.Path)
	return interruption.Restart(units, g.record.Path+" is not listed any more"), err
}

// Apply implements converge.Resource.
func (g *unlisted) Apply(ctx context.Context) error {
	if err := systemdunit.Change(ctx, g.host, g.record.Path, g.remove); err != nil {
		return err
	}
	return errors.Join(recordDropped(g.host, g.record.Path, nil), conffile.Remove(g.host, recordPath(g.record.Path)))
}

func (g *unlisted) remove() error {
	if !g.record.Tree {
		if dir, base, err := conffile.Parent(g.host, g.record.Path, false); err == nil {
			if err := errors.Join(keepRewritten(dir, base, &g.record), dir.Close()); err != nil {
				return err
			}
		}
		return conffile.GiveBack(g.host, g.record.Path)
	}
	other, err := g.addedFile()
	if err != nil || other != "" {
		return err
	}
	if err := conffile.RemoveAll(g.host, g.record.Path); err != nil {
		return errs.New(errs.Internal, "cannot remove %s, which is not listed any more: %w", g.record.Path, err)
	}
	return nil
}

// addedFile returns a file that was added to the unpacked directory or rewritten in it, or "".
func (g *unlisted) addedFile() (string, error) {
	dir, base, err := conffile.Parent(g.host, g.record.Path, false)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer dir.Close()
	archived, added := byName(g.record.Entries), ""
	now, err := list(dir, base, func(name string) bool {
		if !has(archived, name) {
			added = cmp.Or(added, name)
		}
		return added != ""
	})
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("cannot look into %s: %w", g.record.Path, err)
	}
	for _, e := range now {
		if was := archived[e.Name]; e.kind() != was.kind() || e.Size != was.Size || e.Time != was.Time {
			return e.Name, nil
		}
	}
	return added, nil
}
