package timezone

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	linkPath = "/etc/localtime"
	namePath = "/etc/timezone"
	zoneDir  = "/usr/share/zoneinfo/"
)

// Kind registers the package with the agent.
var Kind = resource.Kind{
	Name: "timezone", Field: "timezone", BeforeServices: true,
	New: New, Leave: resource.Unlist(New), Adopt: Adopt, Validate: validate, Proofs: proofs,
}

func validate(s *desired.State, v *desired.Validator) {
	v.Optional("time zone", desired.AlphanumericOr("_+-/"), s.Pool.Timezone)
}

// New returns a resource that sets the time zone or restores the original.
func New(s *desired.State, h *host.Host) []converge.Resource {
	zone := s.Pool.GetTimezone()
	if zone == "" {
		return []converge.Resource{&zoneRestorer{h}}
	}
	r := &timezone{host: h, zone: zone}
	if distribution := s.Machine.GetOs().GetDistribution(); distribution == "debian" || distribution == "ubuntu" {
		r.nameFile = &conffile.File{Path: namePath, Content: []byte(zone + "\n")}
	}
	return []converge.Resource{r}
}

type timezone struct {
	host *host.Host
	zone string
	// nameFile is /etc/timezone, or nil if the distribution does not use it.
	nameFile *conffile.File
}

// Name implements converge.Resource.
func (r *timezone) Name() string { return "timezone/" + linkPath }

// Traits implements converge.Resource. A package brings the zones.
func (r *timezone) Traits() converge.Traits {
	return converge.Traits{After: []string{"package"}, Triggers: r.triggers()}
}

func (r *timezone) triggers() []converge.Trigger {
	triggers := []converge.Trigger{{Kind: converge.OnFile, Name: linkPath}}
	if r.nameFile != nil {
		triggers = append(triggers, converge.Trigger{Kind: converge.OnFile, Name: namePath})
	}
	return triggers
}

// Check implements converge.Resource.
func (r *timezone) Check(context.Context) (converge.Change, error) {
	// timedatectl(1) creates a relative link, which is accepted too.
	text, err := conffile.CheckLink(r.host, linkPath, ".."+zoneDir+r.zone, nil)
	if err == nil && text != "" {
		text, err = conffile.CheckLink(r.host, linkPath, zoneDir+r.zone, nil)
	}
	if err != nil || r.nameFile == nil {
		return converge.Change{Diff: text}, err
	}
	name, err := conffile.Check(r.host, r.nameFile)
	return converge.Change{Diff: textdiff.Join(text, name)}, err
}

// Apply implements converge.Resource.
func (r *timezone) Apply(context.Context) error {
	if !conffile.Exists(r.host, zoneDir+r.zone) {
		return errs.New(errs.NotFound, "cannot set the time zone %s: %s does not exist", r.zone, zoneDir+r.zone).
			WithHint("see ls %s on the machine; old names may be in package tzdata-legacy", zoneDir)
	}
	if err := conffile.Remember(r.host, savedZonePath, linkPath, namePath); err != nil {
		return err
	}
	if err := conffile.ApplyLink(r.host, linkPath, zoneDir+r.zone, nil); err != nil || r.nameFile == nil {
		return err
	}
	return conffile.Apply(r.host, r.nameFile)
}
