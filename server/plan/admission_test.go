package plan

import (
	"crypto/rand"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// The feature levels of two earlier releases.
const level040, level050 = 7, 8

// history is the commands that a cluster has applied.
type history []*raftlogv1.Command

func newHistory(t *testing.T, level uint32, objects ...*provisionrv1.Object) history {
	first := &raftlogv1.InitCluster{
		Cluster: &provisionrv1.Cluster{Id: "c-1", Name: "test", FeatureLevel: level},
		Objects: append(objects, objectOf(t, "Zone", "default", "domain: provisionr.internal"), objectOf(t, "User", "admin", "role: admin")),
	}
	return history{{Kind: &raftlogv1.Command_InitCluster{InitCluster: first}}}
}

func (h history) then(c *raftlogv1.Command) history { return append(slices.Clip(h), c) }

func (h history) raisedTo(level uint32) history {
	return h.then(&raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: level}}})
}

// state applies the commands, each a second after the one before.
func (h history) state() (*state.Snapshot, error) {
	store := state.New()
	machine := fsm.New(store, fsm.Level, slog.New(slog.DiscardHandler))
	for i, c := range h {
		entry, err := proto.Marshal(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{Time: &timestamppb.Timestamp{Seconds: int64(i)}, Command: c}}})
		if err != nil {
			return nil, err
		}
		if err := machine.Apply(uint64(i+1), entry)[0].Err; err != nil {
			return nil, err
		}
	}
	return store.Read(), nil
}

// apply plans to apply objects, and returns the history with the plan's command, or the refusal.
func (h history) apply(t *testing.T, objects ...*provisionrv1.Object) (history, error) {
	t.Helper()
	before, err := h.state()
	if err != nil {
		t.Fatal(err)
	}
	p, err := Make(t.Context(), Request{
		Apply: objects, Before: before, Now: time.Unix(int64(len(h)), 0), NewID: rand.Text, Sees: func(string) bool { return true },
		Future: func(c *raftlogv1.Command) (*state.Snapshot, error) { return h.then(c).state() },
	})
	if err != nil {
		return h, err
	}
	return h.then(p.Command), p.Refused
}

func objectOf(t *testing.T, kind, name, fields string) *provisionrv1.Object {
	t.Helper()
	objects, err := spec.Parse("test", []byte("{apiVersion: provisionr/v1, kind: "+kind+", metadata: {name: "+name+"}, spec: {"+fields+"}}"))
	if err != nil {
		t.Fatal(err)
	}
	spec.Default(objects[0])
	return objects[0]
}

func shopZone(t *testing.T, names ...string) *provisionrv1.Object {
	var records []string
	for _, name := range names {
		records = append(records, "{name: "+name+", text: [a]}")
	}
	return objectOf(t, "Zone", "shop", "domain: shop.test, records: ["+strings.Join(records, ", ")+"]")
}

func setRecord(name string, record *provisionrv1.StaticRecord) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_SetRecord{SetRecord: &raftlogv1.SetRecord{Zone: "shop", Name: name, Record: record}}}
}

// Safeguard: Applying a Zone deletes no record that a script may have added before such records were marked, until the user has chosen.
func TestZoneKeepsRecordsOfUnknownOrigin(t *testing.T) {
	addPrinter := setRecord("printer", &provisionrv1.StaticRecord{Name: "printer", Text: []string{"a"}})
	old := newHistory(t, level040, shopZone(t, "www")).then(addPrinter)
	for name, h := range map[string]history{
		"during the upgrade":     old.raisedTo(level050),
		"after the upgrade":      old.raisedTo(level050).raisedTo(fsm.Level),
		"after a restore":        old.raisedTo(fsm.Level),
		"after another addition": old.raisedTo(fsm.Level).then(setRecord("fax", &provisionrv1.StaticRecord{Name: "fax", Text: []string{"a"}})),
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := h.apply(t, shopZone(t, "www")); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "0.5.0: printer") {
				t.Errorf("got %v, want a refusal that names printer", err)
			}
			if _, err := h.apply(t, shopZone(t, "www", "printer")); err != nil {
				t.Errorf("the manifest lists the record: %v", err)
			}
			if _, err := h.then(addPrinter).apply(t, shopZone(t, "www")); err != nil {
				t.Errorf("the script has added the record again: %v", err)
			}
			if _, err := h.then(setRecord("printer", nil)).apply(t, shopZone(t, "www")); err != nil {
				t.Errorf("the record was deleted: %v", err)
			}
		})
	}
}

func TestManifestDeletesRecordsThatItIsKnownToOwn(t *testing.T) {
	listed, err := newHistory(t, level040, shopZone(t, "www")).raisedTo(fsm.Level).apply(t, shopZone(t, "www", "mail"))
	if err != nil {
		t.Fatal(err)
	}
	young := newHistory(t, level050, shopZone(t, "www"))
	for name, h := range map[string]history{"listed since": listed, "created by 0.5.0": young, "created by 0.5.0 and upgraded": young.raisedTo(fsm.Level)} {
		if _, err := h.apply(t, shopZone(t)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Safeguard: A pool that shares a reserved address since an earlier release cannot be applied until only one pool reserves it.
func TestPoolsThatShareAnAddressMustChoose(t *testing.T) {
	pool := func(name, addresses string) *provisionrv1.Object {
		return objectOf(t, "Pool", name, "size: 1, provider: amazon, os: {distribution: debian, release: '12'}, placement: {publicAddresses: ["+addresses+"]}")
	}
	const shared = "198.51.100.7"
	amazon := objectOf(t, "Provider", "amazon", "aws: {region: eu-west-1}")
	h := newHistory(t, level040, amazon, pool("db", shared), pool("web", shared)).raisedTo(level050)
	if _, err := h.apply(t, pool("web", shared)); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "pool db has reserved it") {
		t.Errorf("got %v, want a refusal that names the other pool", err)
	}
	if _, err := h.apply(t, pool("web", shared), pool("db", "")); err != nil {
		t.Errorf("the other pool gives the address up: %v", err)
	}
}

func TestBlockUnroutedIsRefused(t *testing.T) {
	network := objectOf(t, "Network", "lab", "cidr: 10.89.0.0/24")
	network.GetNetwork().Spec.BlockUnrouted = true
	if _, err := newHistory(t, level050).apply(t, network); err == nil || !strings.Contains(err.Error(), "spec.blockUnrouted") {
		t.Errorf("got %v, want a refusal that names the field", err)
	}
}
