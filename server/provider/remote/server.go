package remote

import (
	"context"

	"google.golang.org/grpc"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Providers finds the providers that run on this member.
type Providers interface {
	Provider(name string) (provider.Provider, error)
}

// Server implements the gRPC ProviderService by forwarding each call to the named provider in this process. It does not authorize
// callers, so register it only on a gRPC server that is restricted to the cluster's members.
type Server struct {
	memberv1.UnimplementedProviderServiceServer
	providers Providers
}

// NewServer returns the service for the providers that run on this member.
func NewServer(local Providers) *Server { return &Server{providers: local} }

// provider returns the named provider or, if it does not run here, a placeholder whose calls all fail with the lookup error.
func (s *Server) provider(name string) provider.Provider {
	p, err := s.providers.Provider(name)
	if err != nil {
		return provider.Broken(err, provider.Capabilities{})
	}
	return p
}

// List streams the instances; the stream ends without an error only if the list is complete.
func (s *Server) List(r *memberv1.ListRequest, stream grpc.ServerStreamingServer[memberv1.Instance]) error {
	for instance, err := range s.provider(r.GetProvider()).List(stream.Context()) {
		if err != nil {
			return toRPCError(err)
		}
		if err := stream.Send(encodeInstance(instance)); err != nil {
			return err
		}
	}
	// A provider may stop at a cancelled context without returning an error.
	return toRPCError(stream.Context().Err())
}

// Launch launches a machine on this host.
func (s *Server) Launch(ctx context.Context, r *memberv1.LaunchRequest) (*memberv1.Instance, error) {
	instance, err := s.provider(r.GetProvider()).Launch(ctx, provider.LaunchRequest{Request: r.GetRequest(), UserData: r.GetUserData()})
	return encodeInstance(instance), toRPCError(err)
}

// Terminate terminates a machine on this host.
func (s *Server) Terminate(ctx context.Context, r *memberv1.TerminateRequest) (*memberv1.TerminateResponse, error) {
	return &memberv1.TerminateResponse{}, toRPCError(s.provider(r.GetProvider()).Terminate(ctx, r.GetMachineId(), r.GetProviderId()))
}

// Restart restarts a machine on this host.
func (s *Server) Restart(ctx context.Context, r *memberv1.RestartRequest) (*memberv1.RestartResponse, error) {
	return &memberv1.RestartResponse{}, toRPCError(s.provider(r.GetProvider()).Restart(ctx, r.GetMachineId(), r.GetProviderId()))
}

// Start starts a stopped machine on this host.
func (s *Server) Start(ctx context.Context, r *memberv1.StartRequest) (*memberv1.StartResponse, error) {
	return &memberv1.StartResponse{}, toRPCError(provider.Start(ctx, s.provider(r.GetProvider()), r.GetMachineId(), r.GetProviderId()))
}

// Resolve turns a pool's requirements into concrete choices on this host.
func (s *Server) Resolve(ctx context.Context, r *memberv1.ResolveRequest) (*provisionrv1.Offer, error) {
	offer, err := s.provider(r.GetProvider()).Resolve(ctx, r.GetWish())
	return offer, toRPCError(err)
}

// Prune deletes a machine's duplicate instances on this host.
func (s *Server) Prune(ctx context.Context, r *memberv1.PruneRequest) (*memberv1.PruneResponse, error) {
	return &memberv1.PruneResponse{}, toRPCError(s.provider(r.GetProvider()).Prune(ctx, r.GetMachineId(), r.GetKeep()))
}

// Console reads the console on this host.
func (s *Server) Console(ctx context.Context, r *memberv1.ConsoleRequest) (*memberv1.ConsoleResponse, error) {
	text, err := s.provider(r.GetProvider()).Console(ctx, r.GetMachineId(), r.GetProviderId())
	return &memberv1.ConsoleResponse{Console: text}, toRPCError(err)
}

// EnsureNetwork makes a network usable on this host.
func (s *Server) EnsureNetwork(ctx context.Context, r *memberv1.EnsureNetworkRequest) (*provisionrv1.NetworkSpec, error) {
	spec, err := s.provider(r.GetProvider()).EnsureNetwork(ctx, r.GetNetwork())
	return spec, toRPCError(err)
}

// toRPCError converts err to a provider.Error, whose kind and retry delay survive gRPC. Nil stays nil.
func toRPCError(err error) error {
	if err == nil {
		return nil
	}
	return &provider.Error{Kind: provider.KindOf(err), Message: err.Error(), After: provider.AfterOf(err), Err: err}
}

func encodeInstance(i provider.Instance) *memberv1.Instance {
	out := &memberv1.Instance{MachineId: i.MachineID, ProviderId: i.ProviderID, State: string(i.State), Notice: i.Notice}
	if i.Public.IsValid() {
		out.PublicAddress = i.Public.String()
	}
	if i.Address6.IsValid() {
		out.Address6 = i.Address6.String()
	}
	if i.Address.IsValid() {
		out.Address = i.Address.String()
	}
	return out
}
