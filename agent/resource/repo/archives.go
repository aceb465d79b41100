package repo

import (
	"context"
	"hash/fnv"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// askEvery is the interval of apt updates when no source changes, plus a per-machine offset of up to askSpread. The system's own
	// daily update does not report failures.
	askEvery  = 24 * time.Hour
	askSpread = 6 * time.Hour
	// askAgain is how long a refusal stands while the sources stay as they are.
	askAgain = 10 * time.Minute
)

// archives updates apt's lists after a source changes and about once a day. Nothing depends on it, because the package resource
// fetches lists when it needs them.
type archives struct {
	host  *host.Host
	every time.Duration
}

func newArchives(s *desired.State, h *host.Host) *archives {
	sum := fnv.New64a()
	sum.Write([]byte(s.Machine.GetMachineId()))
	return &archives{host: h, every: askEvery + time.Duration(sum.Sum64()%uint64(askSpread))}
}

// Name implements converge.Resource.
func (a *archives) Name() string { return "archives/apt" }

// After implements converge.Ordered: the package resource may have fetched all lists already.
func (a *archives) After() []string { return []string{"proxy", "repository", "package"} }

// Check implements converge.Resource.
func (a *archives) Check(context.Context) (converge.Diff, error) {
	why, _, err := a.open()
	return converge.Diff{Text: why}, err
}

// open says what is not known of the sources, or wrong with them, and what apt said last.
func (a *archives) open() (string, packager.Answer, error) {
	last, err := packager.Asked(a.host)
	if err != nil {
		return "", last, err
	}
	stale, err := packager.Stale(a.host)
	switch {
	case err != nil:
		return "", last, err
	case last.At.IsZero():
		return "apt has not been asked for its sources yet", last, nil
	case stale:
		return "apt has not read every source since one changed", last, nil
	case last.Refusal != "":
		return last.Refusal, last, nil
	case time.Since(last.Read) > a.every && time.Since(last.At) > askEvery/24:
		return "apt has not read every source for a day", last, nil
	}
	return "", last, nil
}

// Apply implements converge.Resource. That an archive is away for a while is no difference: what was read of it counts.
func (a *archives) Apply(ctx context.Context) error {
	why, last, err := a.open()
	if err != nil || why == "" {
		return err
	}
	if why == last.Refusal && time.Since(last.At) < askAgain {
		return errs.New(errs.Conflict, "%s", last.Refusal).WithHint("the agent retries within %s; to try now, run: apt-get update", askAgain)
	}
	err = packager.Update(ctx, a.host, trialTimeout)
	if still, _, err2 := a.open(); err2 == nil && still == "" {
		return nil
	}
	return err
}
