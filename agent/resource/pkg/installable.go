package pkg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// machineIDPath is written at the first boot (machine-id(5)), so a package that was installed before it came with the image.
const machineIDPath = "/etc/machine-id"

// nothingInstalled makes apt see only what the repositories offer, and leaves its caches alone.
var nothingInstalled = []string{"-o", "Dir::State::status=/dev/null", "-o", "Dir::Cache::pkgcache=", "-o", "Dir::Cache::srcpkgcache="}

// InstallObstacle returns why a new machine with this one's image and repositories could not install packages, or "". It refreshes the
// package lists, and changes nothing else. An error means that the answer is unknown.
func InstallObstacle(ctx context.Context, s *desired.State, h *host.Host, want []*agentv1.Package) (string, error) {
	p := newPackages(s, h, defaultLimits)
	in, _, err := p.state(ctx)
	if err != nil {
		return "", err
	}
	return p.manager.installObstacle(ctx, in, want)
}

// installObstacle simulates the installation on an empty system, leaving out the wanted packages that the image already has.
func (a *apt) installObstacle(ctx context.Context, in *installed, want []*agentv1.Package) (string, error) {
	firstBoot := lastModified(a.host, machineIDPath)
	inImage := func(name string) bool {
		list := "/var/lib/dpkg/info/" + name
		return in.versions[name] != "" && lastModified(a.host, list+".list", list+":*.list").Before(firstBoot)
	}
	c := &change{}
	for _, w := range want {
		switch have := in.versions[w.Name]; {
		// The image has a suitable version, so a new machine need not install it.
		case inImage(w.Name) && (w.Version == "" || w.Version == have):
		case have == "" && w.Version == "" && in.provided[w.Name]: // The image may have what provides it.
		default:
			c.install = append(c.install, target{name: w.Name, version: w.Version})
		}
	}
	if len(c.install) == 0 {
		return "", nil
	}
	if err := a.update(ctx); err != nil {
		return "", err
	}
	_, err := packager.PinDependencies(ctx, a.simulator(c, nothingInstalled...), c.aptTargets())
	// A dependency that the repositories lack is no obstacle if the image has it.
	unmet, _ := errors.AsType[packager.Detail](err)
	realConflict := errs.Is(err, errs.Conflict) && !slices.ContainsFunc(strings.Fields(string(unmet)), inImage)
	if errs.Is(err, errs.NotFound) || realConflict {
		_, reason, _ := strings.Cut(err.Error(), ": ")
		return reason, nil
	}
	return "", err
}

// installObstacle looks only for pinned versions, because dnf cannot resolve as if nothing were installed.
func (d *dnf) installObstacle(ctx context.Context, in *installed, want []*agentv1.Package) (string, error) {
	refresh := []string{"--refresh"}
	for _, w := range want {
		if w.Version == "" {
			continue
		}
		// A version that comes with the image need not be in any repository.
		if d.matches(w.Version, in.versions[w.Name]) && d.mayBeInImage(ctx, w.Name) {
			continue
		}
		args := d.args(append(refresh, ignoreHolds, "--setopt=*.skip_if_unavailable=False", "repoquery", w.Name+"-"+w.Version)...)
		found, err := packager.Output(ctx, d.host, "look for "+w.Name, host.Command{Path: "dnf", Args: args, Timeout: d.limits.update})
		if err != nil {
			return "", err
		}
		if strings.TrimSpace(found) == "" {
			return fmt.Sprintf("version %s of %s is in no repository", w.Version, w.Name), nil
		}
		refresh = nil
	}
	return "", nil
}

// mayBeInImage is false only for a package that is known to have been installed after the first boot.
func (d *dnf) mayBeInImage(ctx context.Context, name string) bool {
	args := append(d.rootArgs("--root="), "--query", "--queryformat", `%{INSTALLTIME}\n`, name)
	output, err := packager.Output(ctx, d.host, "ask rpm about "+name, host.Command{Path: "rpm", Args: args})
	seconds, parseErr := strconv.ParseInt(strings.TrimSpace(output), 10, 64)
	return err != nil || parseErr != nil || time.Unix(seconds, 0).Before(lastModified(d.host, machineIDPath))
}
