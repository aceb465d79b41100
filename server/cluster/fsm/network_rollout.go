package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// pinSettings is called before a network's settings (time sources, proxy and mirrors) change from present to next. It ensures that
// machines get the new settings gradually, through a rollout.
//
// A revision is the stored spec of one generation of a pool. If its Network field is nil, it uses the network's current settings.
// pinSettings copies the old settings into that field, so existing generations keep them. rollOutSettings then starts a generation
// without the copy.
func (a *applier) pinSettings(present, next *provisionrv1.Network) {
	newSettings := state.Settings(nil, next)
	if a.Replays(replay.ChangesBypassRollouts) || proto.Equal(state.Settings(nil, present), newSettings) {
		return
	}
	for pool := range a.Pools() {
		if a.networkName(pool) != present.GetMetadata().GetName() {
			continue
		}
		a.recordRevision(pool)
		for r := range a.Revisions(pool.GetMetadata().GetName()) {
			if a.networkName(a.PoolAt(pool, r.GetGeneration())) != present.GetMetadata().GetName() {
				continue
			}
			r = state.ShallowCopy(r)
			if r.Network = state.Settings(r, present); proto.Equal(r.Network, newSettings) {
				r.Network = nil
			}
			a.Put(r)
		}
	}
}

// rollOutSettings starts a new generation of each pool that is still pinned to old settings of a network in the request. It runs after
// the request's pools are written, so that such a pool gets one generation for both changes.
func (a *applier) rollOutSettings() *errs.Error {
	applied := a.appliedNetworks()
	if len(applied) == 0 {
		return nil
	}
	for pool := range a.Pools() {
		network := a.networkName(pool)
		if a.CurrentRevision(pool).GetNetwork() == nil || pool.GetMetadata().GetDeleted() != nil || !slices.Contains(applied, network) {
			continue
		}
		if err := a.nextGeneration(pool, fmt.Sprintf("pool %s gets the settings of network %s", pool.GetMetadata().GetName(), network)); err != nil {
			return err
		}
	}
	return nil
}

// appliedNetworks returns the names of the networks that a user applies in this request. It omits networks that a provider is only
// completing with its own values.
func (a *applier) appliedNetworks() (names []string) {
	for _, o := range a.request.GetCommand().GetApplyObjects().GetObjects() {
		if n := o.GetNetwork(); n != nil && n.GetWritten() == nil {
			names = append(names, n.GetMetadata().GetName())
		}
	}
	return names
}

// earlierSettings returns the network's settings that a pool's next generation keeps, or nil if it gets the current ones. Only an
// undo, or applying the network, changes them.
func (a *applier) earlierSettings(present, next *provisionrv1.Pool) *provisionrv1.NetworkSpec {
	undoneTo := a.Revision(present.GetMetadata().GetName(), a.request.GetCommand().GetApplyObjects().GetUndo().GetTo())
	kept := cmp.Or(undoneTo, a.CurrentRevision(present)).GetNetwork()
	if kept == nil || a.networkName(next) != a.networkName(present) || slices.Contains(a.appliedNetworks(), a.networkName(next)) {
		return nil
	}
	return kept
}
