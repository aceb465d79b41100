package transport

import (
	"context"
	"crypto/x509"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/provisionr/provisionr/internal/errs"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

// OnlyMembers returns options for [NewServer] that pass each caller's verified certificate to admits, and reject the call if it returns
// an error, for example for a removed server.
//
// Raft streams are checked only by [ListenerConfig.Removed], because a lagging member must accept a leader that it has no record of.
// FenceService checks its callers itself, because it must answer removed servers.
func OnlyMembers(admits func(*x509.Certificate) error) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if info.FullMethod == memberv1.FenceService_Compare_FullMethodName {
				return handler(ctx, req)
			}
			if err := CheckCaller(ctx, admits); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.StreamInterceptor(func(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := CheckCaller(stream.Context(), admits); err != nil {
				return err
			}
			return handler(srv, stream)
		}),
	}
}

// CheckCaller passes the verified certificate of a call to admits.
func CheckCaller(ctx context.Context, admits func(*x509.Certificate) error) error {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
			return admits(info.State.PeerCertificates[0])
		}
	}
	return errs.New(errs.Unauthenticated, "the caller has no certificate")
}
