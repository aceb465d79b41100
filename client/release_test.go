package client

import (
	"path"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// connectAtLevel returns a client that checks the release of a fake cluster, and the names of the calls that reach the cluster.
func connectAtLevel(t *testing.T, level uint32) (*Client, *[]string) {
	var calls []string
	c := connect(t, func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		if calls = append(calls, path.Base(method)); path.Base(method) == "GetCluster" {
			return stream.SendMsg(&provisionrv1.GetClusterResponse{Cluster: &provisionrv1.Cluster{FeatureLevel: level}})
		}
		return stream.SendMsg(&provisionrv1.WriteResponse{})
	})
	c.supported.Store(false)
	return c, &calls
}

// Safeguard: A cluster that is too old to understand a request does not get it.
func TestOldClusterIsRefused(t *testing.T) {
	c, calls := connectAtLevel(t, version.Previous.Level-1)
	_, errCall := c.Pools.ScalePool(t.Context(), &provisionrv1.ScalePoolRequest{})
	_, errStream := c.Machines.Exec(t.Context(), &provisionrv1.ExecRequest{})
	for _, err := range []error{errCall, errStream} {
		if !strings.Contains(Hint(err), "upgrade the servers") {
			t.Errorf("got %v, want a refusal with the advice to upgrade", err)
		}
	}
	if want := []string{"GetCluster", "GetCluster"}; !slices.Equal(*calls, want) {
		t.Errorf("the cluster got %v, want %v", *calls, want)
	}
}

func TestSupportedClusterIsCheckedOnce(t *testing.T) {
	c, calls := connectAtLevel(t, version.Previous.Level)
	for range 2 {
		must(c.Pools.ScalePool(t.Context(), &provisionrv1.ScalePoolRequest{}))
	}
	if want := []string{"GetCluster", "ScalePool", "ScalePool"}; !slices.Equal(*calls, want) {
		t.Errorf("the cluster got %v, want %v", *calls, want)
	}
}
