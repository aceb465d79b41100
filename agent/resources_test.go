package agent

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestResourceLogKeepsTheLastDifferenceOfCurrentResources(t *testing.T) {
	var log resourceLog
	log.recordRun(&converge.Run{Ended: time.Unix(1, 0), Outcomes: []converge.Outcome{
		{Resource: "removed"}, {Resource: "file", Diff: "+a", Changed: true, Drift: true}, {Resource: "unit", Err: errors.New("broken")},
	}})
	if got := log.list().Resources[2]; got.Error != "broken" {
		t.Errorf("the failing resource is %v, want the error broken", got)
	}
	// In the second run everything matches. The log keeps the file's earlier repair, clears the unit's error, and drops the resource
	// that has left the desired state.
	log.recordRun(&converge.Run{Ended: time.Unix(2, 0), Outcomes: []converge.Outcome{{Resource: "file"}, {Resource: "unit"}}})
	want := &agentv1.ResourceList{Resources: []*agentv1.ResourceChange{
		{Resource: "file", Diff: "+a", Drift: true, At: timestamppb.New(time.Unix(1, 0))}, {Resource: "unit"},
	}}
	if got := log.list(); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
