package desired

import (
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A machine's desired state includes its availability zone only if a template reads .Machine.Zone. The second template merely contains
// those words as plain text.
func TestOnlyPoolsThatReadTheZoneGetIt(t *testing.T) {
	for template, want := range map[string]string{"{{ .Machine.Zone }}": "eu-1a", "{{ .Vars.Zone }} .Machine.Zone": ""} {
		l := newTestCluster(t)
		l.apply(t, poolObject("web", &provisionrv1.PoolSpec{
			Size: 1, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
			Files: []*provisionrv1.File{{Path: "/etc/rack", Template: &template}},
		}))
		l.do(t, `create_machine { id: "m-1" pool: "web" index: 1 pool_generation: 1 }`)
		l.do(t, `begin_launch { launch { machine_id: "m-1" attempt: 1 choice { zone: "eu-1a" } } }`)
		compiled, err := new(Compiler).Compile(l.store.Read(), "m-1")
		if err != nil {
			t.Fatal(err)
		}
		if got := decode(t, compiled, "machine", &agentv1.MachineComponent{}).GetAvailabilityZone(); got != want {
			t.Errorf("with the template %q the zone is %q, want %q", template, got, want)
		}
	}
}
