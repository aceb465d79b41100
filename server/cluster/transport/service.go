package transport

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/api/chunks"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Consensus is this server's Raft node. The methods whose names end in Local work only on the leader. On a follower they return
// Unavailable instead of forwarding the call, and the caller retries at the leader.
type Consensus interface {
	ProposeLocal(ctx context.Context, requests []*raftlogv1.Request) ([]*memberv1.Result, error)
	ReadIndexLocal(ctx context.Context, verify bool) (uint64, error)
	AddServerLocal(ctx context.Context, name, raftAddress string) error
	RemoveServerLocal(ctx context.Context, name string) error
	TransferLocal(ctx context.Context, to string) error
	RestoreLocal(ctx context.Context, r io.Reader) (*provisionrv1.Version, error)
	Status() *provisionrv1.MemberStatus
}

// Sessions gives access to the agents that are connected to this server. Exec, Verify and Ask are never forwarded to another server.
type Sessions interface {
	// Sessions returns the IDs of the connected machines, and a non-zero revision that changes with them.
	Sessions() (revision uint64, machines []string)
	// Behind returns why this member is too slow to serve its agents, or "".
	Behind() string
	Exec(ctx context.Context, machineID, slot string, req *provisionrv1.ExecRequest, send func(*provisionrv1.ExecResponse) error) error
	Verify(ctx context.Context, machineID string) error
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// Service implements MemberService, the gRPC API that the servers (members) of a cluster offer each other.
type Service struct {
	memberv1.UnimplementedMemberServiceServer
	consensus Consensus
	sessions  Sessions
	// ReadCopy reads this server's stored copy of a command's output. If it is nil, every output is reported as absent.
	ReadCopy func(*agentv1.ReadOutput) (*agentv1.OutputPart, error)
	// Trail is this member's audit trail. It is required if other members make backups.
	Trail Trail
}

// NewService returns the service. Sessions may be nil if only package consensus calls it.
func NewService(consensus Consensus, sessions Sessions) *Service {
	return &Service{consensus: consensus, sessions: sessions}
}

// NewServer returns a gRPC server for [Listener.GRPC] with the bounds of this package and the service registered.
func NewServer(s *Service, options ...grpc.ServerOption) *grpc.Server {
	options = append([]grpc.ServerOption{
		grpc.Creds(Credentials()), grpc.MaxRecvMsgSize(MaxMessage), grpc.MaxSendMsgSize(MaxMessage), grpc.MaxConcurrentStreams(4096),
		grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(MaxMessage), grpc.NumStreamWorkers(4),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingAfter / 2}),
	}, options...)
	server := grpc.NewServer(options...)
	memberv1.RegisterMemberServiceServer(server, s)
	return server
}

// Propose commits the requests that a follower has forwarded, and returns one result for each.
func (s *Service) Propose(ctx context.Context, req *memberv1.ProposeRequest) (*memberv1.ProposeResponse, error) {
	results, err := s.consensus.ProposeLocal(ctx, req.GetRequests())
	if err != nil {
		return nil, err
	}
	return &memberv1.ProposeResponse{Results: results}, nil
}

// ReadIndex returns the log index that a follower must have applied before it serves a consistent read.
func (s *Service) ReadIndex(ctx context.Context, req *memberv1.ReadIndexRequest) (*memberv1.ReadIndexResponse, error) {
	index, err := s.consensus.ReadIndexLocal(ctx, req.GetVerify())
	if err != nil {
		return nil, err
	}
	return &memberv1.ReadIndexResponse{Index: index}, nil
}

// AddServer adds a server to the Raft configuration, or updates its address.
func (s *Service) AddServer(ctx context.Context, req *memberv1.AddServerRequest) (*memberv1.ChangeServersResponse, error) {
	return &memberv1.ChangeServersResponse{}, s.consensus.AddServerLocal(ctx, req.GetName(), req.GetRaftAddress())
}

// RemoveServer removes a server from the Raft configuration.
func (s *Service) RemoveServer(ctx context.Context, req *memberv1.RemoveServerRequest) (*memberv1.ChangeServersResponse, error) {
	return &memberv1.ChangeServersResponse{}, s.consensus.RemoveServerLocal(ctx, req.GetName())
}

// TransferLeadership hands leadership to the named server, or to any up-to-date voter if none is named.
func (s *Service) TransferLeadership(ctx context.Context, req *memberv1.TransferLeadershipRequest) (*memberv1.TransferLeadershipResponse, error) {
	return &memberv1.TransferLeadershipResponse{}, s.consensus.TransferLocal(ctx, req.GetTo())
}

// Restore replaces the cluster's state with the streamed snapshot.
func (s *Service) Restore(stream grpc.ClientStreamingServer[provisionrv1.SnapshotChunk, provisionrv1.WriteResponse]) error {
	version, err := s.consensus.RestoreLocal(stream.Context(), chunks.Reader(stream.Recv))
	if err != nil {
		return err
	}
	return stream.SendAndClose(&provisionrv1.WriteResponse{Version: version})
}

// Status returns this server's Raft status and its number of connected agents.
func (s *Service) Status(context.Context, *memberv1.StatusRequest) (*provisionrv1.MemberStatus, error) {
	status := s.consensus.Status()
	if s.sessions != nil {
		_, machines := s.sessions.Sessions()
		status.Sessions = uint32(len(machines))
	}
	return status, nil
}

// Sessions lists the machines whose agents are connected to this server. It omits the list if the caller already has its revision.
func (s *Service) Sessions(_ context.Context, req *memberv1.SessionsRequest) (*memberv1.SessionsResponse, error) {
	behind := s.sessions.Behind() != ""
	revision, machines := s.sessions.Sessions()
	if revision == req.GetRevision() {
		return &memberv1.SessionsResponse{Revision: revision, Unchanged: true, Behind: behind}, nil
	}
	return &memberv1.SessionsResponse{Revision: revision, Machines: machines, Behind: behind}, nil
}

// Exec runs a command on a connected machine, and streams the output.
func (s *Service) Exec(req *memberv1.ExecRequest, stream grpc.ServerStreamingServer[provisionrv1.ExecResponse]) error {
	return s.sessions.Exec(stream.Context(), req.GetMachineId(), req.GetSlot(), req.GetExec(), stream.Send)
}

// Verify has a connected machine's agent run its checks again.
func (s *Service) Verify(ctx context.Context, req *memberv1.VerifyRequest) (*memberv1.VerifyResponse, error) {
	ctx, cancel := withOptionalTimeout(ctx, req.GetTimeout())
	defer cancel()
	return &memberv1.VerifyResponse{}, s.sessions.Verify(ctx, req.GetMachineId())
}

// Ask passes a request, such as a reboot, to a connected machine's agent, and returns the response.
func (s *Service) Ask(ctx context.Context, req *memberv1.AskRequest) (*agentv1.Answer, error) {
	ctx, cancel := withOptionalTimeout(ctx, req.GetTimeout())
	defer cancel()
	return s.sessions.Ask(ctx, req.GetMachineId(), req.GetAsk())
}

// ReadOutput returns the requested parts of the commands' output that this server has stored.
func (s *Service) ReadOutput(_ context.Context, req *memberv1.ReadOutputRequest) (*memberv1.ReadOutputResponse, error) {
	resp := &memberv1.ReadOutputResponse{}
	for _, log := range req.GetLogs() {
		part, err := &agentv1.OutputPart{Absent: true}, error(nil)
		if s.ReadCopy != nil {
			if part, err = s.ReadCopy(log); err != nil {
				return nil, err
			}
		}
		resp.Parts = append(resp.Parts, part)
	}
	return resp, nil
}

// withOptionalTimeout applies a request's optional timeout.
func withOptionalTimeout(ctx context.Context, wait *durationpb.Duration) (context.Context, context.CancelFunc) {
	if wait.IsValid() && wait.AsDuration() > 0 {
		return context.WithTimeout(ctx, wait.AsDuration())
	}
	return ctx, func() {}
}
