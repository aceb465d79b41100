//go:build machine

package clients

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/harness"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// bearer is an API token that implements gRPC's credentials.PerRPCCredentials.
type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

func (bearer) RequireTransportSecurity() bool { return true }

// createToken creates an API token for a user and returns its secret.
func createToken(d *harness.Cluster, name, user string, role provisionrv1.Role, ttl time.Duration) string {
	d.T.Helper()
	resp, err := provisionrv1.NewAccessServiceClient(d.Dial(d.APIAddress(1), d.AdminCertificate())).CreateToken(d.T.Context(),
		&provisionrv1.CreateTokenRequest{Name: name, User: user, Role: role, Ttl: durationpb.New(ttl)})
	if err != nil {
		d.T.Fatal(err)
	}
	return resp.Secret
}
