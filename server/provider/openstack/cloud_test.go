package openstack

import (
	"net/http"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/openstacktest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// fakeCloud is an in-memory OpenStack, with helper methods for this package's tests.
type fakeCloud struct{ *openstacktest.Cloud }

type object = openstacktest.Object

func newFakeCloud() *fakeCloud { return &fakeCloud{openstacktest.New()} }

// provider returns a provider of this cloud.
func (c *fakeCloud) provider(t *testing.T, cluster string) provider.Provider {
	t.Helper()
	p, err := New(Config{ClusterID: cluster, Spec: &provisionrv1.OpenstackProvider{}, CallsPerSecond: 1e5, HTTP: &http.Client{Transport: c}})
	if err != nil {
		t.Fatal(err)
	}
	p.poll = time.Millisecond
	p.getenv = func(name string) string {
		return map[string]string{
			"OS_AUTH_URL": "http://cloud/identity/v3", "OS_USERNAME": "u", "OS_PASSWORD": "p", "OS_PROJECT_NAME": "p",
			"OS_USER_DOMAIN_NAME": "Default", "OS_PROJECT_DOMAIN_NAME": "Default",
		}[name]
	}
	return p
}
