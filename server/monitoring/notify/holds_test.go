package notify

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestOverdueHoldIsAnnouncedDaily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, to := state.New(), &inbox{}
		tx := store.Begin()
		for slot, stays := range map[string]bool{"db-1": true, "db-2": false} {
			tx.Put(&provisionrv1.Machine{
				Metadata: &provisionrv1.Metadata{Name: slot}, Spec: &provisionrv1.MachineSpec{Pool: "db", Slot: slot},
				Status: &provisionrv1.MachineStatus{Hold: &provisionrv1.Hold{Until: timestamppb.New(time.Now().Add(time.Hour)), Stays: stays}},
			})
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		w := &Warner{Sender: newSender(store), Targets: []Target{to}}
		for _, step := range []struct {
			after time.Duration
			want  int
		}{{0, 0}, {time.Hour, 1}, {time.Hour, 1}, {warningRepeat, 2}} {
			time.Sleep(step.after)
			if w.announceOverdueHolds(t.Context()); len(to.texts) != step.want {
				t.Fatalf("at %s: got the notices %q, want %d", time.Now(), to.texts, step.want)
			}
		}
		if !strings.Contains(to.texts[0], "provisionr machine release db-1") {
			t.Errorf("got %q, want the remedy", to.texts[0])
		}
	})
}
