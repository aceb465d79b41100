package starts

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// upgradePath stores when this agent took over from one that derived no inputs. It has the zero time on a machine that never had one.
const upgradePath = conffile.StateDir + "/inputs-since.json"

// NoteUpgrade makes sure that what changed under an agent of 0.5.0 or earlier restarts nothing. s is the desired state that the agent
// finds when it starts, or nil on a new machine.
func NoteUpgrade(s *desired.State, h *host.Host) error {
	if conffile.Exists(h, upgradePath) {
		return nil
	}
	if s == nil {
		return conffile.SaveJSON(h, upgradePath, time.Time{})
	}
	// Such agents kept the records of services that had left the manifest, and did not update them.
	record := New(h)
	started, err := record.Units()
	for unit, files := range started {
		isListed := slices.ContainsFunc(s.Pool.GetServices(), func(want *agentv1.Service) bool { return want.Name == unit })
		if !isListed && !definedByAgent(h, files) {
			err = errors.Join(err, record.Forget(unit))
		}
	}
	return errors.Join(err, conffile.SaveJSON(h, upgradePath, time.Now()))
}

func upgradeTime(h *host.Host) (at time.Time, err error) {
	err = conffile.LoadJSON(h, upgradePath, maxStarts, &at)
	return at, err
}

// olderDir has a record for each unit that was older than some of its derived inputs when the agent was upgraded.
const olderDir = conffile.StateDir + "/older/"

// older lists such inputs, and the runs that have not read them.
type older struct {
	Files []string `json:"files"`
	Runs  []string `json:"runs"`
}

func noteOlder(ctx context.Context, h *host.Host, unit string, files []string) error {
	if len(files) == 0 {
		return nil
	}
	daemons, err := daemonsOf(ctx, h, unit)
	if err != nil {
		return err
	}
	return conffile.SaveJSON(h, olderDir+unit, older{Files: files, Runs: runsOf(daemons)})
}

// OlderThanTheirFiles returns, by unit, the inputs that changed under an earlier agent and that the unit has still not read. The agent
// leaves these restarts to the operator.
func OlderThanTheirFiles(ctx context.Context, h *host.Host) (map[string][]string, error) {
	units, err := conffile.List(h, olderDir, "*")
	files := make(map[string][]string)
	for _, unit := range units {
		var was older
		daemons, daemonsErr := daemonsOf(ctx, h, unit)
		err = errors.Join(err, daemonsErr, conffile.LoadJSON(h, olderDir+unit, maxStarts, &was))
		if slices.ContainsFunc(runsOf(daemons), func(run string) bool { return slices.Contains(was.Runs, run) }) {
			files[unit] = was.Files
		}
	}
	return files, err
}
