package timezone

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// notePath stores the machine's original time zone.
const notePath = conffile.StateDir + "/timezone.json"

// left gives the machine its own time zone back.
type left struct{ host *host.Host }

// Name implements converge.Resource.
func (l *left) Name() string { return "timezone/" + linkPath }

// Check implements converge.Resource.
func (l *left) Check(context.Context) (converge.Diff, error) {
	was, err := conffile.Remembered(l.host, notePath)
	if err != nil || len(was) == 0 {
		return converge.Diff{}, err
	}
	return converge.Diff{Text: linkPath + ": no time zone is listed any more: the original is restored"}, nil
}

// Apply implements converge.Resource.
func (l *left) Apply(context.Context) error {
	was, err := conffile.Remembered(l.host, notePath)
	if err != nil {
		return err
	}
	for _, f := range was {
		if err := conffile.Restore(l.host, f); err != nil {
			return err
		}
	}
	return conffile.Remove(l.host, notePath)
}

// Adopt notes that what the time zone was before is not known, where an agent that kept no notes has set it.
func Adopt(s *desired.State, h *host.Host) error {
	if s == nil || s.Pool.GetTimezone() == "" {
		return nil
	}
	if d, err := New(s, h)[0].Check(context.Background()); err != nil || !d.Empty() {
		return err
	}
	return conffile.Remember(h, notePath)
}
