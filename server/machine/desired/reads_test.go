package desired

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// putReadyMachine writes a slot with a ready machine at an address.
func putReadyMachine(t *testing.T, store *state.Store, pool string, index uint32, address string) {
	id, name := machineID(pool, index), fmt.Sprint(pool, "-", index)
	fqdn := name + ".provisionr.internal"
	putRows(t, store, &provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: name}, Pool: pool, Index: index, Holder: id, Fqdn: fqdn},
		parse(t, fmt.Sprintf(`metadata { name: %q } spec { pool: %q index: %d slot: %q network: "n" } status { phase: PHASE_READY address: %q }`,
			id, pool, index, name, address), &provisionrv1.Machine{}))
}

// twoPools returns a state at the given feature level with the pools "web" and "db", each of 30 machines. spec is added to the spec of
// "web".
func twoPools(t *testing.T, level uint32, spec string) *state.Store {
	store := state.New()
	tx := store.Begin()
	tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: level})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	putRows(t, store, parse(t, `metadata { name: "n" } spec { cidr: "10.0.0.0/16" }`, &provisionrv1.Network{}),
		parse(t, `metadata { name: "web" } spec { size: 30 `+spec+`}`, &provisionrv1.Pool{}),
		parse(t, `metadata { name: "db" } spec { size: 30 }`, &provisionrv1.Pool{}))
	for i := uint32(1); i <= 30; i++ {
		putReadyMachine(t, store, "web", i, fmt.Sprint("10.0.1.", i))
		putReadyMachine(t, store, "db", i, fmt.Sprint("10.0.2.", i))
	}
	return store
}

// Each case changes the address of the machine at pool and index. want is the number of machines in "web" whose desired state changes
// as a result, which must be only those that depend on that member.
func TestOnlyReadersOfAMemberConverge(t *testing.T) {
	const waits, named = `services { name: "s" wait_for { pool: "db" port: 1 } }`, `firewall { ssh_from: "machine:db-20" }`
	for _, c := range []struct {
		name, spec, pool string
		index            uint32
		address          string
		level, want      uint32
	}{
		{"itself, four observers and its successor", ``, "web", 10, "10.0.9.9", 6, 6},
		{"older servers hash all members", ``, "web", 10, "10.0.9.9", 5, 30},
		{"a member outside the network is in every firewall", ``, "web", 10, "192.0.2.1", 6, 30},
		{"a template without members", `files { path: "/f" template: "{{ .Pool.Name }}" }`, "web", 10, "10.0.9.9", 6, 6},
		{"a template with members", `files { path: "/f" template: "{{ .Pool.Members }}" }`, "web", 10, "10.0.9.9", 6, 30},
		{"a template with another pool", `files { path: "/f" template: "{{ members \"db\" }}" }`, "db", 20, "10.0.9.9", 6, 30},
		{"a rule", `firewall { ssh_from: "self" }`, "web", 10, "10.0.9.9", 6, 30},
		{"a profile", `verify { profiles: "hadoop" }`, "web", 10, "10.0.9.9", 6, 30},
		{"a named machine", named, "db", 20, "10.0.9.9", 6, 30},
		{"another than the named one", named, "db", 21, "10.0.9.9", 6, 0},
		{"a machine that is waited for", waits, "db", 16, "10.0.9.9", 6, 30},
		{"one that is not tried", waits, "db", 17, "10.0.9.9", 6, 0},
	} {
		store, compiler := twoPools(t, c.level, c.spec), &Compiler{}
		hashes := func() (all []string) {
			for i := uint32(1); i <= 30; i++ {
				all = append(all, compiler.Hash(store.Read(), machineID("web", i)))
			}
			return all
		}
		before := hashes()
		putReadyMachine(t, store, c.pool, c.index, c.address)
		changed := slices.DeleteFunc(hashes(), func(hash string) bool { return slices.Contains(before, hash) })
		if len(changed) != int(c.want) {
			t.Errorf("%s: %d machines converge, want %d", c.name, len(changed), c.want)
		}
	}
}

func TestOthersGetOnlyTheChangedMember(t *testing.T) {
	store, compiler := twoPools(t, state.LevelMembers, ``), &Compiler{}
	compile := func() *State {
		compiled, err := compiler.Compile(store.Read(), machineID("web", 20))
		if err != nil {
			t.Fatal(err)
		}
		return compiled
	}
	before := compile()
	if putReadyMachine(t, store, "web", 31, ""); compile().Outdates(before) {
		t.Error("a member without an address causes an update, want none")
	}
	putReadyMachine(t, store, "web", 31, "10.0.9.9")
	components, u := compile().Update(before)
	if size := proto.Size(u); !compile().Outdates(before) || len(components) > 0 || len(u.GetHash()) > 0 || size == 0 || size > 100 {
		t.Errorf("got %d components and %d bytes (%v), want a new member in 100 bytes", len(components), size, u)
	}
}
