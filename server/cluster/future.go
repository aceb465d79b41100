package cluster

import (
	"crypto/rand"
	"log/slog"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// Future previews a command: it applies the command to a private copy of the state, and returns the resulting state.
func Future(present *state.Snapshot, caller *provisionrv1.Caller, command *raftlogv1.Command) (*state.Snapshot, error) {
	copied := present.Fork()
	entry, err := proto.Marshal(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{
		Id: rand.Text(), Time: timestamppb.Now(), Caller: caller, FeatureLevel: fsm.Needs(command), Command: command,
	}}})
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot encode objects: %w", err)
	}
	if need, level := fsm.Needs(command), present.FeatureLevel(); need > level {
		return nil, errs.New(errs.Unsupported, "this needs feature level %s, the cluster is at %s", version.Level(need), version.Level(level)).
			WithHint(state.LevelHint)
	}
	machine := fsm.New(copied, fsm.Level, slog.New(slog.DiscardHandler))
	results := machine.Apply(present.Version().GetIndex()+1, entry)
	switch {
	case len(results) != 1:
		return nil, errs.New(errs.Internal, "cannot preview the change: %w", machine.Stopped())
	case results[0].Err != nil:
		return nil, results[0].Err
	}
	return copied.Read(), nil
}
