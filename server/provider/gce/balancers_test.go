package gce_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestBalancer(t *testing.T) {
	for name, test := range map[string]struct {
		service, endpoints       string
		port, defaultPort, wants int64
	}{
		"default port":             {service: "web", endpoints: "GCE_VM_IP_PORT", defaultPort: 80, wants: 80},
		"own port":                 {service: "web", endpoints: "GCE_VM_IP_PORT", defaultPort: 80, port: 8080, wants: 8080},
		"passthrough":              {service: gcetest.Region + "/web", endpoints: "GCE_VM_IP"},
		"instance group":           {service: "web"},
		"regional, instance group": {service: gcetest.Region + "/web"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				h := newHarness(t, gcetest.Config{Pipe: true})
				h.http = h.Client
				var backends []gcetest.Backend
				for _, zone := range []string{"-c", "-a", "-b"} {
					b := gcetest.Backend{Zone: gcetest.Region + zone, Endpoints: test.endpoints, DefaultPort: test.defaultPort}
					backends = append(backends, b)
				}
				h.AddBackendService(test.service, backends...)
				providertest.RunBalancer(t, providertest.Config{
					New:     func(t *testing.T, cluster string) provider.Provider { return h.new(t, cluster, true) },
					Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{}},
				}, providertest.Balancer{
					Group:    &provisionrv1.LoadBalancer{Name: test.service, Port: uint32(test.port)},
					Unusable: unusableServices(h.Server),
					Serving:  func() int { return h.Serving(test.wants) },
					Check: func(m *provisionrv1.BalancerTarget, healthy bool) {
						h.SetHealth(m.GetProviderId(), map[bool]string{true: "HEALTHY", false: "UNHEALTHY"}[healthy])
					},
				})
			})
		})
	}
}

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
	bubble(t, func(t *testing.T) {
		s, p := start(t, gcetest.Config{})
		s.AddBackendService("web", gcetest.Backend{Zone: gcetest.Region + "-b"})
		group, machine := &provisionrv1.LoadBalancer{Name: "web"}, &provisionrv1.BalancerTarget{ProviderId: zoneA + "/pv-1"}
		err := p.ChangeTarget(t.Context(), group, machine, provisionrv1.TargetChange_TARGET_CHANGE_ADD)
		if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), zoneA) {
			t.Errorf("got %v, want a refusal that names the zone", err)
		}
		if err := p.ChangeTarget(t.Context(), group, machine, provisionrv1.TargetChange_TARGET_CHANGE_DRAIN); err != nil {
			t.Errorf("it cannot leave: %v", err)
		}
	})
}

func TestBalancerNamesMissingPermission(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, p := start(t, gcetest.Config{})
		s.AddBackendService("web", gcetest.Backend{Zone: zoneA})
		s.SetPermissions([]string{"compute.backendServices.get"})
		_, err := p.Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "web"}, nil)
		if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), "compute.instanceGroups.list") {
			t.Errorf("got %v, want the missing permission", err)
		}
	})
}
