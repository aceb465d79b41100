package clouds

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/aws"
)

// amazon adapts a fake EC2 server to [vendor], the interface through which this package's tests classify API calls, inject errors, and
// look for leaked or duplicate instances. If customEndpoint is set, the provider uses a non-AWS address, and then relies on fewer of
// EC2's guarantees.
type amazon struct {
	*ec2test.Server
	customEndpoint bool
}

// newAmazon starts a fake EC2 that grants only the permissions in the manual. The seed varies its optional behaviours.
func newAmazon(t *testing.T, seed uint64) vendor {
	server := ec2test.Start(t, ec2test.Config{
		Seed: seed, Lag: 3 * time.Second, BootTime: 15 * time.Second, ShutdownTime: 30 * time.Second, Throttling: true,
		ShortPages: seed%3 == 0, ReplayTerminated: seed/2%2 == 0,
	})
	server.Enforce(ec2test.Documented(t))
	return amazon{Server: server, customEndpoint: seed%2 == 0}
}

func (a amazon) provider(client *http.Client) (provider.Provider, error) {
	spec := &provisionrv1.AwsProvider{Region: a.Config().Region}
	if a.customEndpoint {
		at := &provisionrv1.Endpoint{Url: "http://aws.test"}
		spec.Ec2, spec.Ssm, spec.Sts = at, at, at
	}
	return aws.New(aws.Config{ClusterID: reconciletest.ClusterID, HTTP: client, Logger: slog.New(slog.DiscardHandler), Spec: spec})
}

func (a amazon) classify(r *http.Request, body []byte) apiCall {
	if target := r.Header.Get("X-Amz-Target"); target != "" {
		return apiCall{action: target, kind: readCall}
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return apiCall{action: "unreadable", kind: readCall}
	}
	q := apiCall{action: form.Get("Action"), kind: changeCall}
	switch {
	case q.action == "RunInstances":
		q.kind = launchCall
	case q.action == "TerminateInstances":
		q.kind = terminateCall
		for n := 1; form.Has(fmt.Sprintf("InstanceId.%d", n)); n++ {
			q.terminates = append(q.terminates, form.Get(fmt.Sprintf("InstanceId.%d", n)))
		}
	case strings.HasPrefix(q.action, "DescribeInstances"), strings.HasPrefix(q.action, "DescribeSecurityGroup"), q.action == "DescribeInstanceStatus",
		q.action == "DescribeVolumes", q.action == "DescribeNetworkInterfaces":
		q.kind = listCall
	case strings.HasPrefix(q.action, "Describe"), strings.HasPrefix(q.action, "Get"):
		q.kind = readCall
	}
	return q
}

// ec2Error returns an error response in the format of the Amazon EC2 API Reference, "Error codes for the Amazon EC2 API".
func ec2Error(status int, code, message string) response {
	return newResponse(status, "text/xml;charset=UTF-8",
		`<?xml version="1.0" encoding="UTF-8"?><Response><Errors><Error><Code>`+code+`</Code><Message>`+message+
			`</Message></Error></Errors><RequestID>11111111-2222-4333-a444-555555555555</RequestID></Response>`)
}

func (a amazon) throttled(q apiCall, _ *rand.Rand) response {
	if strings.HasPrefix(q.action, "AmazonSSM") {
		return newResponse(http.StatusBadRequest, "application/x-amz-json-1.1", `{"__type":"ThrottlingException","message":"Rate exceeded"}`)
	}
	return ec2Error(http.StatusServiceUnavailable, "RequestLimitExceeded", "Request limit exceeded.")
}

func (a amazon) unavailable(q apiCall, rng *rand.Rand) response {
	switch {
	case rng.IntN(3) == 0, strings.HasPrefix(q.action, "AmazonSSM"):
		return gatewayErrorPage()
	case rng.IntN(2) == 0:
		return ec2Error(http.StatusInternalServerError, "InternalError", "An internal error has occurred")
	}
	return ec2Error(http.StatusServiceUnavailable, "Unavailable", "The server is overloaded and can't handle the request.")
}

func (a amazon) instances() []instance {
	var all []instance
	for _, i := range a.Instances() {
		if i.State != "terminated" {
			all = append(all, instance{
				id: i.ID, machine: i.Tags["provisionr-machine"], slot: i.Tags["provisionr-slot"], live: i.Alive(), running: i.State == "running",
			})
		}
	}
	return all
}

func (a amazon) launchCounts() map[string]int {
	all := map[string]int{}
	for _, i := range a.Instances() {
		all[i.Tags["provisionr-machine"]]++
	}
	return all
}

func (a amazon) poolsWithFirewall() map[string]bool {
	all := map[string]bool{}
	for _, g := range a.Groups() {
		if g.Tags["provisionr-cluster"] != "" {
			all[g.Tags["provisionr-pool"]] = true
		}
	}
	return all
}

func (a amazon) unattachedResources() []string {
	exists := map[string]bool{}
	for _, i := range a.instances() {
		exists[i.id] = true
	}
	var all []string
	for _, v := range a.Volumes() {
		if !exists[v.Instance] {
			all = append(all, v.ID)
		}
	}
	for _, i := range a.Interfaces() {
		if !exists[i.Instance] {
			all = append(all, i.ID)
		}
	}
	return all
}

func (a amazon) kill(t failer, i instance) {
	t.Helper()
	if err := a.Fail(i.id); err != nil {
		t.Errorf("cannot kill: %v", err)
	}
}

// ec2Credentials gives the SDK's default chain the credentials of every test server.
func ec2Credentials(t *testing.T) {
	t.Helper()
	server, err := ec2test.New(ec2test.Config{})
	if err != nil {
		t.Fatal(err)
	}
	server.Setenv(t)
}
