package pkg

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

// deferredUnitsPath stores the deferredUnits of a baked image.
const deferredUnitsPath = conffile.StateDir + "/image-units.json"

// deferredUnits records the units that were disabled in a baked image (an image with the pool's packages preinstalled), so that they do
// not start at its first boot, before they are configured.
type deferredUnits struct {
	// Links maps the path of each removed link that enables a unit to its target.
	Links map[string]string `json:"links"`
	// Denied are the units whose start policy-rc.d blocked, as listed in deniedDir.
	Denied []string `json:"denied"`
}

// imageUnits is the resource that enables the deferred units on a machine that has booted from a baked image. As after a normal
// installation, their service resources or the daemons resource then start them.
type imageUnits struct{ host *host.Host }

func newImageUnits(h *host.Host) []converge.Resource {
	if !conffile.Exists(h, deferredUnitsPath) {
		return nil
	}
	return []converge.Resource{imageUnits{h}}
}

// Name implements converge.Resource.
func (imageUnits) Name() string { return "package/image" }

// Traits implements converge.Resource.
func (imageUnits) Traits() converge.Traits { return converge.Traits{} }

// Check implements converge.Resource.
func (u imageUnits) Check(context.Context) (converge.Change, error) {
	if !conffile.Exists(u.host, deferredUnitsPath) {
		return converge.Change{}, nil
	}
	return converge.Change{Diff: "the units of the image's packages are not enabled yet"}, nil
}

// Apply implements converge.Resource.
func (u imageUnits) Apply(ctx context.Context) error {
	var deferred deferredUnits
	err := conffile.LoadJSON(u.host, deferredUnitsPath, maxNote, &deferred)
	for name, target := range deferred.Links {
		err = errors.Join(err, conffile.ApplyLink(u.host, name, target, nil))
	}
	for _, name := range deferred.Denied {
		err = errors.Join(err, conffile.Apply(u.host, &conffile.File{Path: deniedDir + "/" + name}))
	}
	if err == nil && len(deferred.Links) > 0 {
		err = u.host.Units.DaemonReload(ctx)
	}
	if err != nil {
		return err
	}
	return conffile.Remove(u.host, deferredUnitsPath)
}

// Baking provides the additional package operations that are needed on the machine that builds an image.
type Baking struct {
	host    *host.Host
	manager manager
	// base has the packages of the base image.
	base map[string]string
}

// NewBaking records the packages of the base image. It must be called before anything is installed.
func NewBaking(ctx context.Context, s *desired.State, h *host.Host) (*Baking, error) {
	b := &Baking{host: h, manager: newPackages(s, h, defaultLimits).manager}
	in, err := b.manager.read(ctx)
	if err != nil {
		return nil, err
	}
	b.base = in.versions
	return b, nil
}

// digestLister prints the digests of all installed files: SHA-256 from rpm, or MD5 from dpkg, which lists configuration files apart.
const digestLister = `if [ "$1" = dnf ]; then rpm -qa --qf '[%{FILEDIGESTS}\n]'
else find ` + infoDir + ` -name '*.md5sums' -exec cat {} + && dpkg-query --show --showformat '${Conffiles}\n'; fi >"$0"`

// Digests returns the hexadecimal MD5 or SHA-256 of each file that an installed package ships.
func (b *Baking) Digests(ctx context.Context) (map[string]bool, error) {
	const listPath = "/run/provisionr-digests"
	name := "apt"
	if _, ok := b.manager.(*dnf); ok {
		name = "dnf"
	}
	list := host.Command{Path: "sh", Args: []string{"-c", digestLister, listPath, name}, Timeout: defaultLimits.update}
	if err := packager.Run(ctx, b.host, "list the packages' files", list); err != nil {
		return nil, err
	}
	content, err := b.host.ReadFile(listPath)
	digests := map[string]bool{}
	for _, digest := range regexp.MustCompile(`\b[0-9a-f]{32,64}\b`).FindAll(content, -1) {
		digests[string(digest)] = true
	}
	return digests, err
}

// Scripted reports whether a package was added to the base image and has a preinst or postinst script.
func (b *Baking) Scripted(name string) bool {
	plain, _ := conffile.List(b.host, infoDir, name+".p*inst")
	qualified, _ := conffile.List(b.host, infoDir, name+":*.p*inst")
	return b.base[name] == "" && len(plain)+len(qualified) > 0
}

// Purge removes Debian packages with their data and their dependents, and returns all that are gone. apt's cache keeps only their
// archives, so that each machine installs them without a download.
func (b *Baking) Purge(ctx context.Context, names []string) (gone []string, err error) {
	a, ok := b.manager.(*apt)
	if !ok {
		return nil, nil
	}
	before, err := a.read(ctx)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 {
		if err := a.purge(ctx, names); err != nil {
			return nil, err
		}
	}
	after, err := a.read(ctx)
	if err != nil {
		return nil, err
	}
	gone = slices.DeleteFunc(slices.Sorted(maps.Keys(before.versions)), after.has)
	addedPackages := len(after.versions) != len(before.versions)-len(gone)
	removedFromBase := slices.ContainsFunc(gone, func(name string) bool { return b.base[name] != "" })
	if addedPackages || removedFromBase {
		return nil, errs.New(errs.Conflict, "cannot leave %s out of the image without changing other packages", text.Few(names))
	}
	archives, err := conffile.List(b.host, archivesDir, "*.deb")
	for _, archive := range archives {
		if name, _, _ := strings.Cut(archive, "_"); !slices.Contains(gone, name) {
			err = errors.Join(err, conffile.Remove(b.host, archivesDir+"/"+archive))
		}
	}
	return gone, err
}

func (a *apt) purge(ctx context.Context, names []string) error {
	end, err := a.begin(ctx)
	if err != nil {
		return err
	}
	args := slices.Concat(packager.Options(noLocking...), unsynced,
		[]string{"-o", "APT::Get::AutomaticRemove=false", "--allow-change-held-packages", "purge"}, names)
	return errors.Join(a.run(ctx, "leave packages out of the image", host.Command{Path: "apt-get", Args: args, Timeout: a.limits.transaction}), end())
}

// DeferUnits removes links that start units at boot. The first agent that runs from the image puts them back.
func (b *Baking) DeferUnits(links []string) (err error) {
	deferred := deferredUnits{Links: map[string]string{}}
	if deferred.Denied, err = conffile.List(b.host, deniedDir, "*"); err != nil {
		return err
	}
	for _, name := range links {
		if deferred.Links[name], err = os.Readlink(filepath.Join(b.host.Root, name)); err != nil {
			return err
		}
		if err := b.host.Remove(name); err != nil {
			return err
		}
	}
	return conffile.SaveJSON(b.host, deferredUnitsPath, &deferred)
}
