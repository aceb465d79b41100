package fsm

import (
	"fmt"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

func TestRefusedSignInNamesTheSessionLimit(t *testing.T) {
	for level, want := range map[uint32]string{uint32(replay.SessionErrorNamesTokenLimit) - 1: "10000 sessions", uint32(replay.SessionErrorNamesTokenLimit): "5000 sessions"} {
		w, command := newFixture(t), initCommand()
		command.GetInitCluster().Cluster.FeatureLevel = level
		w.mustApply(command)
		a := &applier{Tx: w.store.Begin()}
		for i := range maxSessions {
			a.Put(&provisionrv1.Token{
				Metadata: &provisionrv1.Metadata{Name: fmt.Sprint("session-", i)}, User: "admin",
				SecretSha256: fmt.Appendf(nil, "%032d", i), Session: &provisionrv1.SessionOrigin{Token: "other"},
			})
		}
		err := a.admitSession(&provisionrv1.Token{User: "admin", Session: &provisionrv1.SessionOrigin{}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("level %d: got %v, want an error about %s", level, err, want)
		}
	}
}
