package api

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// Without a timeout, Wait returns the current result at once. With one, it blocks until the rollout has reached all machines.
func TestWaitEndsWithTheLastMachine(t *testing.T) {
	c, machines := newClusterInRollout(t, false)
	api := provisionrv1.NewPoolServiceClient(c.dialAs(viewer))
	initial, err := api.Wait(t.Context(), &provisionrv1.WaitRequest{Pool: "zk"})
	if err != nil || initial.Result != poolview.Undecided || initial.Generation != 2 {
		t.Fatalf("got %v, %v, want generation 2 to be undecided", initial, err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		req := &provisionrv1.WaitRequest{Pool: "zk", Uid: initial.Uid, Generation: 2, Started: initial.Started, Timeout: durationpb.New(time.Minute)}
		if got, err := api.Wait(t.Context(), req); got.GetResult() != poolview.Reached {
			t.Errorf("got %v, %v, want reached", got, err)
		}
	}()
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", AtOnce: true})
	for _, id := range machines {
		c.markProven(id, 2)
	}
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Done: true})
	<-ended
}

func TestWaitDoesNotContinueWithAnotherPoolOfTheSameName(t *testing.T) {
	c, _ := newClusterInRollout(t, false)
	req := &provisionrv1.WaitRequest{Pool: "zk", Uid: "of-an-earlier-pool", Generation: 7}
	if got, err := provisionrv1.NewPoolServiceClient(c.dialAs(viewer)).Wait(t.Context(), req); got.GetResult() != poolview.Deleted {
		t.Errorf("got %v, %v, want deleted", got, err)
	}
}

func TestWaitNamesTheRemediesOfAHalt(t *testing.T) {
	c, _ := newClusterInRollout(t, false)
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Halted: new("zk-1 fails"), Failed: "zk-1", Failure: &provisionrv1.Failure{Cause: "a typo"}})
	got, err := provisionrv1.NewPoolServiceClient(c.dialAs(viewer)).Wait(t.Context(), &provisionrv1.WaitRequest{Pool: "zk"})
	c.must(err)
	if got.Result != poolview.Halted || got.Failure.GetSlot() != "zk-1" || got.Remedies[0].Command != "provisionr rollout undo zk" {
		t.Errorf("got %v, want a halt on zk-1 with an undo as the first remedy", got)
	}
}

func TestWaitOverRESTChecksItsParameters(t *testing.T) {
	c := newRESTCaller(t)
	c.expect(200, "POST /v1/apply "+fmt.Sprintf(webYAML, "size: 1"), asYAML)
	for path, want := range map[string]int{
		"web/wait?timeout=1ms&started=2026-01-01T00:00:00Z": 200,
		"db/wait?uid=gone":      200,
		"db/wait":               404,
		"web/wait?generation=2": 404,
		"web/wait?timeout=2h":   400,
		"web/wait?condition=CONDITION_TYPE_STALLED": 400,
	} {
		c.expect(want, "GET /v1/pools/"+path)
	}
}
