package download

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// addedSuffix and eight random letters are appended to a download's path to name a directory for files that others wrote at paths that
// the download needs. Such files are moved there instead of being overwritten.
const addedSuffix = ".added-"

// aside is a directory named with addedSuffix. It is created on first use.
type aside struct {
	dir        *os.Root
	base, name string
}

// make creates the directory. Only root may enter it, since its files lose the protection of their former parents.
func (a *aside) make() error {
	if a.name != "" {
		return nil
	}
	a.name = a.base + addedSuffix + rand.Text()[:8]
	return a.dir.Mkdir(a.name, 0o700)
}

// take moves an entry of a tree into the directory.
func (a *aside) take(from *os.Root, name string) error {
	if err := a.make(); err != nil {
		return err
	}
	to, err := a.dir.OpenRoot(a.name)
	if err != nil {
		return err
	}
	return errors.Join(move(from, to, name), to.Close())
}

// keepRewritten preserves a downloaded file whose content has changed, before it is replaced or removed.
func keepRewritten(dir *os.Root, base string, n *installRecord) error {
	if info, err := dir.Lstat(base); err != nil || !info.Mode().IsRegular() || len(n.Entries) == 0 {
		return nil
	}
	now, err := listWithSums(dir, base, nil)
	if err != nil || now[0].sameContent(n.Entries[0]) {
		return err
	}
	a := &aside{dir: dir, base: base}
	if err := a.make(); err != nil {
		return err
	}
	return dir.Link(base, path.Join(a.name, base))
}

// checkUnwritten refuses a repair that would replace a file that a service writes, such as a database that came with its archive. It
// records the service, so that the file is safe also while that is stopped.
func (d *download) checkUnwritten(dir *os.Root, base string) error {
	n, err := d.currentRecord()
	if err != nil || !d.installed(n) {
		return err
	}
	written := maps.Collect(maps.All(n.Written))
	for name, w := range starts.Writers(d.host, d.want.Path) {
		if w.Service != "" {
			written[name] = w.Service
		}
	}
	for _, e := range n.Entries {
		service := written[e.Name]
		if service == "" || !e.regular() || d.nested.cover(e.Name) {
			continue
		}
		now, err := listWithSums(dir, path.Join(base, e.Name), nil)
		if errors.Is(err, fs.ErrNotExist) || err == nil && now[0].sameContent(e) {
			continue
		}
		if err == nil && n.Written[e.Name] != service {
			noted := *n
			noted.Written = written
			err = d.save(&noted)
		}
		if err != nil {
			return err
		}
		return &converge.Failure{
			Kind:  agentv1.FailureKind_FAILURE_KIND_CONTESTED,
			Cause: fmt.Sprintf("%s writes to %s, which the manifest wants as it was downloaded", service, path.Join(d.want.Path, e.Name)),
			Next: "the agent leaves the download as it is until that file is moved away, files lists a directory that contains it, " +
				"or the download changes",
			Command: "systemctl status " + service,
		}
	}
	return nil
}

// opponent guesses which service keeps undoing the agent's repairs of the download, for the error message. It returns nothing if no service
// uses the download.
func (d *download) opponent(ctx context.Context) string {
	if units, err := d.pool.Using(ctx, d.want.Path); err == nil && len(units) > 0 {
		return "something (perhaps " + slices.Min(units) + ", which runs from it)"
	}
	return ""
}

// checkExchange returns an error if an earlier release of the agent replaced the download and left the old directory behind.
func (d *download) checkExchange(dir *os.Root) error {
	n, err := d.currentRecord()
	if err != nil || n == nil || n.Exchange == nil {
		return err
	}
	if _, err := dir.Lstat(n.Exchange.Aside); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errs.New(errs.Conflict, "cannot replace %s: its last replacement left %s behind", d.want.Path, n.Exchange.Aside).
		WithHint("move what you need from there to %s, and delete the rest", d.want.Path)
}
