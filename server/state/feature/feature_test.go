package feature

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: A spec that uses a newer feature requires that feature's level of servers and agents.
func TestLevels(t *testing.T) {
	for spec, wantServerLevel := range map[string]uint32{
		``:                            0,
		`rollout {}`:                  0,
		`rollout {must_drain: true}`:  0,
		`rollout {must_drain: false}`: state.LevelSafeDefaults,
		`package_lock: "auto"`:        0,
		`package_lock: "none"`:        state.LevelSafeDefaults,
	} {
		o := &provisionrv1.Object{}
		if err := prototext.Unmarshal([]byte("pool {spec {"+spec+"}}"), o); err != nil {
			t.Fatal(err)
		}
		apply := &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: []*provisionrv1.Object{o}}}
		if got := ServerLevel(&raftlogv1.Command{Kind: apply}); got != wantServerLevel {
			t.Errorf("%s: servers need level %d, want %d", spec, got, wantServerLevel)
		}
		if got := AgentLevel(o.GetPool().GetSpec()); got != version.Previous.Level {
			t.Errorf("%s: agents need level %d, want that of the previous release", spec, got)
		}
	}
}
