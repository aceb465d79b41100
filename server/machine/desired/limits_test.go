package desired

import (
	"slices"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// An account's limits go into a limits.conf file and into drop-ins for that account's services, unless a unit sets the limit itself.
func TestLimits(t *testing.T) {
	c := &agentv1.PoolComponent{Services: []*agentv1.Service{
		{Content: new("[Service]\nUser=db\nLimitNPROC=9\n")}, {Content: new("[Service]\nUser=web\n")},
	}}
	addLimits(c, &provisionrv1.UserAccount{Name: "db", Limits: map[string]string{"nofile": "99", "nproc": "5", "memlock": "unlimited", "stack": "64"}})
	got := []string{string(c.Files[0].GetContent()), c.Services[0].GetOverride(), c.Services[1].GetOverride()}
	want := []string{
		"db - memlock unlimited\ndb - nofile 99\ndb - nproc 5\ndb - stack 64\n", "[Service]\nLimitMEMLOCK=infinity\nLimitNOFILE=99\nLimitSTACK=64K\n", "",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A pool's agents need the member lists of their own pool (web), of pools that a service waits for (db), and of pools that a template
// reads (cache).
func TestReferredPoolsAreSent(t *testing.T) {
	got := memberDependenciesOf(&agentv1.PoolComponent{
		Name: "web", Services: []*agentv1.Service{{WaitFor: []*agentv1.Dependency{{Pool: "db"}}}},
	}, &provisionrv1.PoolSpec{Files: []*provisionrv1.File{{Template: new(`{{ (index (members "cache") 0).FQDN }}`)}}}).pools
	if !slices.Equal(got, []string{"cache", "db", "web"}) {
		t.Errorf("pools = %v, want cache, db and web", got)
	}
}
