package ospolicy

import (
	"context"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/machine/distro"
)

// pins is the resource that stops unattended-upgrades from upgrading packages whose version the manifest pins, whether the agent or the
// image's own timer runs it. With dnf, the package resource protects those versions instead.
type pins struct {
	host *host.Host
	file conffile.File
}

func newPins(s *desired.State, h *host.Host) []converge.Resource {
	if s.Pool.GetAudit() || distro.UsesDnf(s.Machine.GetOs().GetDistribution()) {
		return nil
	}
	// The entries are regular expressions that must match the beginning of a name.
	literal := strings.NewReplacer("+", "[+]", ".", "[.]")
	var entries string
	for _, p := range s.Pool.GetPackages() {
		if p.Version != "" && !p.Absent {
			entries += "\t\"" + literal.Replace(p.Name) + "$\";\n"
		}
	}
	if entries == "" && !conffile.Exists(h, packager.PinnedPath) {
		return nil
	}
	content := header + "Unattended-Upgrade::Package-Blacklist {\n" + entries + "};\n"
	return []converge.Resource{&pins{h, conffile.File{Path: packager.PinnedPath, Content: []byte(content), Absent: entries == ""}}}
}

// Name implements converge.Resource.
func (p *pins) Name() string { return "upgrade/pins" }

// Traits implements converge.Resource.
func (*pins) Traits() converge.Traits {
	return converge.Traits{Triggers: resource.OnFiles(packager.PinnedPath)}
}

// Check implements converge.Resource.
func (p *pins) Check(context.Context) (converge.Change, error) {
	diff, err := conffile.Check(p.host, &p.file)
	return converge.Change{Diff: diff}, err
}

// Apply implements converge.Resource.
func (p *pins) Apply(context.Context) error { return conffile.Apply(p.host, &p.file) }
