package aws

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// providerWithFakeELB returns a provider that calls a fake ELB server. The server describes a target group with port 80, and gives the
// same response to every other action. These tests cover responses that the moto AWS emulator never gives; TestMoto covers the provider
// contract.
func providerWithFakeELB(t *testing.T, status int, body string) *Provider {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("Action") == "DescribeTargetGroups" {
			fmt.Fprint(w, elbList("DescribeTargetGroups", "TargetGroups",
				"<TargetGroupArn>arn:web</TargetGroupArn><TargetType>instance</TargetType><Port>80</Port>"))
			return
		}
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	return newFakeEC2(t, ec2test.Config{}).provider(t, "c1", func(c *Config) { c.Spec.Ec2 = &provisionrv1.Endpoint{Url: server.URL} })
}

// elbList returns the XML response of an ELB action whose result is a list with one member.
func elbList(action, list, member string) string {
	return fmt.Sprintf("<%[1]sResponse><%[1]sResult><%[2]s><member>%[3]s</member></%[2]s></%[1]sResult></%[1]sResponse>",
		action, list, member)
}

// TestBalancerStates checks how the ELB health state of a target on port 80 maps to a membership state.
func TestBalancerStates(t *testing.T) {
	for _, test := range []struct {
		state string
		port  uint32 // the port in the manifest; 0 means the group's port
		want  provisionrv1.Membership_State
	}{
		{"healthy", 0, provisionrv1.Membership_STATE_HEALTHY},
		{"healthy", 8080, provisionrv1.Membership_STATE_UNSPECIFIED}, // not registered on this port
		{"initial", 0, provisionrv1.Membership_STATE_UNHEALTHY},
		{"unused", 0, provisionrv1.Membership_STATE_UNHEALTHY},
		{"unhealthy.draining", 0, provisionrv1.Membership_STATE_UNHEALTHY},
		{"draining", 80, provisionrv1.Membership_STATE_DRAINING},
	} {
		p := providerWithFakeELB(t, http.StatusOK, elbList("DescribeTargetHealth", "TargetHealthDescriptions",
			"<Target><Id>i-1</Id><Port>80</Port></Target><TargetHealth><State>"+test.state+"</State></TargetHealth>"))
		machines := []*provisionrv1.BalancerTarget{{MachineId: "m-1", ProviderId: "i-1"}}
		report, err := p.Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "web", Port: test.port}, machines)
		if got := report.GetTargets()["m-1"].GetState(); err != nil || got != test.want {
			t.Errorf("ELB state %s, port %d: got %v, %v; want %v", test.state, test.port, got, err, test.want)
		}
	}
}

func TestBalancerNamesMissingPermission(t *testing.T) {
	const action = "elasticloadbalancing:DescribeTargetHealth"
	p := providerWithFakeELB(t, http.StatusForbidden,
		"<ErrorResponse><Error><Code>AccessDenied</Code><Message>not authorized to perform: "+action+"</Message></Error></ErrorResponse>")
	_, err := p.Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "web"}, nil)
	if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), action) {
		t.Errorf("got %v, want an Unauthorized error that names %s", err, action)
	}
}
