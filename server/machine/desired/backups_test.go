package desired

import (
	"testing"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: Only a machine that has never served is told to restore, and never over a copy that it has received.
func TestNewMachineIsToldWhatToRestore(t *testing.T) {
	for _, c := range []struct{ data, status, want string }{
		{`snapshot: "a" complete: true time {}`, "", `restore { snapshot: "a" }`},
		{`snapshot: "a" kept_paths: "/kept"`, "", `restore { snapshot: "a" or_newer: true kept_paths: "/kept/db" }`},
		{`machine: "new"`, "", `restore { nothing: true }`},
		{`empty: true`, "", `restore { nothing: true }`},
		{`snapshot: "a"`, "proven_generation: 1", ""},
		{`snapshot: "a"`, "standby {}", ""},
	} {
		store := twoPools(t, `backups { paths: "/kept/db" paths: "/srv" }`)
		m := parse(t, `metadata { name: "new" } spec { pool: "web" slot: "web-31" index: 31 } status {`+c.status+`}`, &provisionrv1.Machine{})
		putRows(t, store, m, parse(t, `metadata { name: "web-31" } pool: "web" index: 31 holder: "new" data {`+c.data+`}`, &provisionrv1.Slot{}))
		s := store.Read()
		got, want := newView(s, nil).machineComponent(m, s.Pool("web")).GetRestore(), parse(t, c.want, &agentv1.MachineComponent{}).GetRestore()
		if !proto.Equal(got, want) {
			t.Errorf("%+v: got {%v}", c, got)
		}
	}
}
