package plan

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// TestPlanAfterCompletion plans a network that its provider has completed: what the user wrote is what counts.
func TestPlanAfterCompletion(t *testing.T) {
	mine := &provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "lan"}, Spec: &provisionrv1.NetworkSpec{Cidr: "10.9.0.0/24", Provider: "local"},
	}
	full := proto.CloneOf(mine)
	full.Written = mine.GetSpec()
	full.Spec = &provisionrv1.NetworkSpec{
		Cidr: "10.9.0.0/24", Provider: "local", Gateway: "10.9.0.1", Managed: true, NtpServers: []string{"10.9.0.1"}, HttpProxy: "http://10.9.0.1:3142",
	}
	own := proto.CloneOf(mine)
	own.Spec.NtpServers = []string{"192.0.2.1"}
	for name, test := range map[string]struct {
		after *provisionrv1.Network
		want  int
	}{"the same": {mine, 0}, "a value of the user's own": {own, 1}} {
		if got := changedFields(state.ObjectOf(full), state.ObjectOf(test.after)); len(got) != test.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// TestReferencesAreCheap: that a pool's zone is there is found out without a look at the zone's records.
func TestReferencesAreCheap(t *testing.T) {
	const many = 2000
	zone := &provisionrv1.Zone{
		ApiVersion: "provisionr/v1", Kind: "Zone", Metadata: &provisionrv1.Metadata{Name: "lab"}, Spec: &provisionrv1.ZoneSpec{Domain: "lab.example.org"},
	}
	for i := range many {
		zone.Spec.Records = append(zone.Spec.Records, &provisionrv1.StaticRecord{Name: fmt.Sprintf("h%d", i), Addresses: []string{"192.0.2.1"}})
	}
	store := state.New()
	tx := store.Begin()
	tx.Put(zone)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	known := knownIn(store.Read())
	if !known("Zone", "lab") || known("Zone", "nosuch") || known("Pool", "lab") {
		t.Error("not what is there is known")
	}
	if n := testing.AllocsPerRun(10, func() { known("Zone", "lab") }); n > many {
		t.Errorf("it takes %.0f allocations", n)
	}
}

func TestRequestCannotSayWhatWasWritten(t *testing.T) {
	n := &provisionrv1.Network{Written: &provisionrv1.NetworkSpec{Cidr: "10.9.0.0/24"}}
	if got := withoutOutputFields([]*provisionrv1.Object{state.ObjectOf(n)})[0].GetNetwork().GetWritten(); got != nil {
		t.Errorf("written is %v, want none", got)
	}
}
