package api

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// FinishUpgrade raises the cluster's feature level to that of this server's version, once all servers run that version.
//
// Until then, the servers' records offer only the cluster's level, so that a server that has gone back to the previous version and leads
// finds no reason to raise it. The records are therefore raised first.
func (s *clusterService) FinishUpgrade(ctx context.Context, _ *provisionrv1.FinishUpgradeRequest) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	level := version.Current.Level
	var commands []*raftlogv1.Command
	for m := range snapshot.Members() {
		if m.GetVersion() != s.Version {
			return nil, errs.New(errs.Conflict, "cannot finish: server %s runs version %s, not %s", m.GetMetadata().GetName(), m.GetVersion(), s.Version).
				WithHint("first upgrade all servers, or remove those that are lost")
		}
		m = proto.CloneOf(m)
		m.FeatureLevel = level
		commands = append(commands, &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: m}}})
	}
	commands = append(commands, &raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: level}}})
	resp := &provisionrv1.WriteResponse{}
	for _, command := range commands {
		if resp.Version, err = s.write(ctx, "", command); err != nil {
			return nil, err
		}
	}
	return resp, nil
}
