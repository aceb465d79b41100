package installable

import (
	"context"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// maxObstacle is the length in bytes to which an agent's response is truncated.
const maxObstacle = 400

// Agents sends requests to the agents of machines.
type Agents interface {
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// Obstacle asks m's agent whether a machine that replaces m could install the packages of the given pool generation. It returns the
// reason why not, or "" if no problem is known. An error means that the agent is too old, does not respond or cannot find out.
func Obstacle(ctx context.Context, agents Agents, s *state.Snapshot, m *provisionrv1.Machine, generation uint64) (string, error) {
	pool := s.Pool(m.GetSpec().GetPool())
	if pool == nil || !poolview.Works(m) {
		return "", nil
	}
	check := &agentv1.CheckInstall{}
	for _, p := range replace.PackagesToCheck(s, s.PoolAt(pool, generation), m) {
		check.Packages = append(check.Packages, &agentv1.Package{Name: p.GetName(), Version: p.GetVersion()})
	}
	if len(check.Packages) == 0 || hasBakedImage(s, pool, generation, m.GetSpec().GetProvider()) {
		return "", nil
	}
	answer, err := agents.Ask(ctx, m.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_CheckInstall{CheckInstall: check}})
	return text.Head(strings.Join(strings.Fields(answer.GetInstallObstacle()), " "), maxObstacle), err
}

// hasBakedImage reports whether new machines boot from an image that already has the packages.
func hasBakedImage(s *state.Snapshot, pool *provisionrv1.Pool, generation uint64, provider string) bool {
	if !recipe.Bakes(s, pool, provider) {
		return false
	}
	r, err := recipe.Of(s, pool, generation, provider)
	if err != nil {
		return false
	}
	_, ready := s.BakesOf(provider, r.Key)
	return ready != nil
}
