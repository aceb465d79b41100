package timezone

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// savedZonePath stores the machine's original time zone.
const savedZonePath = conffile.StateDir + "/timezone.json"

// zoneRestorer is the resource that restores the original time zone once the manifest sets none.
type zoneRestorer struct{ host *host.Host }

// Name implements converge.Resource.
func (l *zoneRestorer) Name() string { return "timezone/" + linkPath }

// Traits implements converge.Resource.
func (*zoneRestorer) Traits() converge.Traits { return converge.Traits{} }

// Check implements converge.Resource.
func (l *zoneRestorer) Check(context.Context) (converge.Change, error) {
	was, err := conffile.Remembered(l.host, savedZonePath)
	if err != nil || len(was) == 0 {
		return converge.Change{}, err
	}
	return converge.Change{Diff: linkPath + ": no time zone is listed any more: the original is restored"}, nil
}

// Apply implements converge.Resource.
func (l *zoneRestorer) Apply(context.Context) error {
	was, err := conffile.Remembered(l.host, savedZonePath)
	if err != nil {
		return err
	}
	for _, f := range was {
		if err := conffile.Restore(l.host, f); err != nil {
			return err
		}
	}
	return conffile.Remove(l.host, savedZonePath)
}

// Adopt handles an upgrade from an agent that set the time zone without saving the original. If the zone of s is already in effect, it
// saves an empty list of originals, so that the agent's own setting is not later mistaken for the original.
func Adopt(s *desired.State, h *host.Host) error {
	if s == nil || s.Pool.GetTimezone() == "" {
		return nil
	}
	if d, err := New(s, h)[0].Check(context.Background()); err != nil || !d.Empty() {
		return err
	}
	return conffile.Remember(h, savedZonePath)
}
