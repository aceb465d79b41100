package transport

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
)

// Join asks the existing server at address (host:port of its API) to admit this server to the cluster, and to sign its certificate
// request, csr. This server trusts no CA yet, so it authenticates the cluster by the CA key hash (pin) in the token. member describes
// this server. It must have a name, addresses and a sealing key, the public key to which the cluster encrypts its data key.
func Join(ctx context.Context, address string, token ca.ServerToken, csr []byte, member *provisionrv1.Member,
	options ...grpc.DialOption,
) (*memberv1.JoinResponse, error) {
	config, err := pki.ClientTLS(pki.ClientConfig{Pins: []string{token.Pin}, Protocols: []string{"h2"}})
	if err != nil {
		return nil, err
	}
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(credentials.NewTLS(config)))...)
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot dial %s: %w", address, err)
	}
	resp, err := memberv1.NewJoinServiceClient(conn).Join(ctx, &memberv1.JoinRequest{
		TokenId: token.ID, Secret: token.Secret, Csr: csr, Member: proto.CloneOf(member),
	})
	if closeErr := conn.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, errs.FromRPC(err)
	}
	return resp, nil
}
