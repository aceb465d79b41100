package gce_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestBalancer runs the load balancer conformance suite for each kind of backend.
func TestBalancer(t *testing.T) {
	for name, test := range map[string]struct {
		service, endpointType       string
		port, defaultPort, wantPort int64
	}{
		"default port":             {service: "web", endpointType: "GCE_VM_IP_PORT", defaultPort: 80, wantPort: 80},
		"own port":                 {service: "web", endpointType: "GCE_VM_IP_PORT", defaultPort: 80, port: 8080, wantPort: 8080},
		"passthrough":              {service: gcetest.Region + "/web", endpointType: "GCE_VM_IP"},
		"instance group":           {service: "web"},
		"regional, instance group": {service: gcetest.Region + "/web"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t, gcetest.Config{Pipe: true})
				h.http = h.Client
				var backends []gcetest.Backend
				for _, zone := range []string{"-c", "-a", "-b"} {
					b := gcetest.Backend{Zone: gcetest.Region + zone, Endpoints: test.endpointType, DefaultPort: test.defaultPort}
					backends = append(backends, b)
				}
				h.AddBackendService(test.service, backends...)
				providertest.RunBalancer(t, providertest.Config{
					New:     func(t *testing.T, cluster string) provider.Provider { return h.newProvider(t, cluster, true) },
					Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{}},
				}, providertest.Balancer{
					Group:    &provisionrv1.LoadBalancer{Name: test.service, Port: uint32(test.port)},
					Unusable: unusableServices(h.Server),
					Serving:  func() int { return h.Serving(test.wantPort) },
					Check: func(m *provisionrv1.BalancerTarget, healthy bool) {
						h.SetHealth(m.GetProviderId(), map[bool]string{true: "HEALTHY", false: "UNHEALTHY"}[healthy])
					},
				})
			})
		})
	}
}

// unusableServices adds misconfigured backend services, and returns settings that must be rejected, keyed by a part of the expected
// error.
func unusableServices(s *gcetest.Server) map[string]*provisionrv1.LoadBalancer {
	s.AddBackendService("far", gcetest.Backend{Zone: "asia-east1-a"})
	s.AddBackendService("twice", gcetest.Backend{Zone: zoneA}, gcetest.Backend{Zone: zoneA, Endpoints: "GCE_VM_IP"})
	s.AddBackendService("hybrid", gcetest.Backend{Zone: zoneA, Endpoints: "NON_GCP_PRIVATE_IP_PORT"})
	s.AddBackendService("portless", gcetest.Backend{Zone: zoneA, Endpoints: "GCE_VM_IP_PORT"})
	s.AddBackendService("plain", gcetest.Backend{Zone: zoneA})
	return map[string]*provisionrv1.LoadBalancer{
		"for each zone": {Name: "far"}, "keep only": {Name: "twice"}, "use GCE_VM_IP_PORT": {Name: "hybrid"},
		"set port": {Name: "portless"}, "remove port": {Name: "plain", Port: 80}, "as NAME": {Name: "global/web"},
	}
}

func TestBalancerNamesZoneWithoutBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		s.AddBackendService("web", gcetest.Backend{Zone: gcetest.Region + "-b"})
		group, machine := &provisionrv1.LoadBalancer{Name: "web"}, &provisionrv1.BalancerTarget{ProviderId: zoneA + "/pv-1"}
		err := p.ChangeTarget(t.Context(), group, machine, provisionrv1.TargetChange_TARGET_CHANGE_ADD)
		if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), zoneA) {
			t.Errorf("got %v, want a refusal that names the zone", err)
		}
		if err := p.ChangeTarget(t.Context(), group, machine, provisionrv1.TargetChange_TARGET_CHANGE_DRAIN); err != nil {
			t.Errorf("draining a machine in a zone without a backend: got %v, want no error", err)
		}
	})
}

func TestBalancerNamesMissingPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startFake(t, gcetest.Config{})
		s.AddBackendService("web", gcetest.Backend{Zone: zoneA})
		s.SetPermissions([]string{"compute.backendServices.get"})
		_, err := p.Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "web"}, nil)
		if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), "compute.instanceGroups.list") {
			t.Errorf("got %v, want the missing permission", err)
		}
	})
}
