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

// Safeguard: A server of the previous release gets no field that it would store unread.
func TestNewFieldsAreKeptFromThePreviousRelease(t *testing.T) {
	c, calls := connectAtLevel(t, version.Previous.Level)
	request := func(s *provisionrv1.PoolSpec) *provisionrv1.ApplyRequest {
		s.Variables, s.VariableTypes = map[string]string{"a": "false"}, map[string]string{"a": "boolean"}
		return &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{Spec: s}}}}}
	}
	for _, s := range []*provisionrv1.PoolSpec{
		{Backups: &provisionrv1.Backups{Repository: "{{ if .Vars.a }}a{{ end }}"}},
		{Packages: []*provisionrv1.Package{{Name: "a", Debconf: map[string]string{"a/b": "c"}}}},
	} {
		if _, err := c.Manifests.Apply(t.Context(), request(s)); !strings.Contains(Hint(err), "finish the upgrade") || slices.Contains(*calls, "Apply") {
			t.Errorf("%v: got %v after the calls %v, want a refusal", s, err, *calls)
		}
	}
	original := request(&provisionrv1.PoolSpec{Backups: &provisionrv1.Backups{Repository: "{{ .Vars.a }}"}})
	fitted := must(c.fitToLevel(t.Context(), original)).(*provisionrv1.ApplyRequest)
	if len(fitted.Objects[0].GetPool().Spec.VariableTypes) > 0 || len(original.Objects[0].GetPool().Spec.VariableTypes) == 0 {
		t.Errorf("types that no template needs must be dropped from a copy: %v became %v", original, fitted)
	}
}
