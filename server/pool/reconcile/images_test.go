package reconcile_test

import (
	"context"
	"slices"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"google.golang.org/protobuf/proto"
)

const bookworm = "debian-12-amd64"

// withImage runs f with a pool whose one ready machine booted from the image "june". The pool is thus pinned to june, so that later
// machines get it too. The vendor has since published "july".
func withImage(t *testing.T, f func(w *world)) {
	t.Helper()
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.SetBuilds(bookworm, "june")
		w.Start(ctx, nil)
		w.Pool("web", 1)
		w.Until("it is ready", w.Ready("web", 1))
		w.cloud.SetBuilds(bookworm, "june", "july")
		f(w)
	})
}

// growAndCheckImages scales the pool to two once cached offers have expired, and checks the images of both machines.
func (w *world) growAndCheckImages(t *testing.T, want ...string) {
	t.Helper()
	time.Sleep(3 * time.Hour)
	w.Pool("web", 2)
	w.Until("both are ready", w.Ready("web", 2))
	var got []string
	for _, i := range w.cloud.Instances() {
		got = append(got, i.Request.GetChoice().GetImage())
	}
	if !slices.Equal(got, want) {
		t.Errorf("the machines run %q, want %q", got, want)
	}
}

// Safeguard: A vendor's new image changes neither the pinned image nor any machine.
func TestNewerImageIsOnlyReported(t *testing.T) {
	withImage(t, func(w *world) {
		w.growAndCheckImages(t, "june", "june")
		if n := w.events("NewerImage"); n != 1 {
			t.Errorf("%d events, want 1", n)
		}
		want := []string{"there is a newer image, july; new machines get june until you run `provisionr rollout image web`"}
		if got := poolview.Of(w.Read(), w.Read().Pool("web")).Status().GetOutlook(); !slices.Equal(got, want) {
			t.Errorf("the outlook is %q, want %q", got, want)
		}
	})
}

// Safeguard: The withdrawal of a pinned image replaces no machine.
func TestImageThatIsGoneGivesWay(t *testing.T) {
	withImage(t, func(w *world) {
		w.cloud.SetBuilds(bookworm, "july")
		w.growAndCheckImages(t, "june", "july")
		if gone, failed := w.events("ImageGone"), w.events("MachineFailed"); gone != 1 || failed != 0 {
			t.Errorf("%d events ImageGone and %d failed machines, want 1 and 0", gone, failed)
		}
	})
}

// A pool that an older release created has no pinned image. It must pin the image that its machines run, not the newest.
func TestOlderPoolPinsWhatItsMachinesRun(t *testing.T) {
	withImage(t, func(w *world) {
		w.Edit(func(store *state.Store) {
			pool, tx := proto.CloneOf(store.Read().Pool("web")), store.Begin()
			pool.Images = nil
			tx.Put(pool)
			if err := tx.Commit(); err != nil {
				t.Error(err)
			}
			store.Publish()
		})
		w.growAndCheckImages(t, "june", "june")
		if images := w.Read().Pool("web").GetImages(); len(images) != 1 || images[0].GetId() != "june" {
			t.Errorf("the pool has pinned %v, want june", images)
		}
	})
}

// A pool that returns to an earlier OS release gets the image that it had pinned then, not the newest.
func TestEarlierSelectorKeepsItsImage(t *testing.T) {
	withImage(t, func(w *world) {
		runs := func(image string) func(*state.Snapshot) bool {
			return func(s *state.Snapshot) bool {
				all := w.cloud.Instances()
				return w.Ready("web", 1)(s) && len(all) == 1 && all[0].Request.GetChoice().GetImage() == image
			}
		}
		w.Pool("web", 1, func(s *provisionrv1.PoolSpec) { s.Os.Release = "13" })
		w.Until("it runs the next release", runs("debian-13-amd64"))
		time.Sleep(2 * time.Hour)
		w.Pool("web", 1)
		w.Until("it runs the image that it had", runs("june"))
	})
}
