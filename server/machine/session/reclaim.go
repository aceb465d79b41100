package session

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// commitReclaim records an agent's notice that the cloud is about to reclaim its machine. r may be nil. The notice is ignored unless
// the machine is a spot instance, and is recorded once although every report repeats it. Only retryable errors are returned.
func (h *Hub) commitReclaim(ctx context.Context, id string, r *agentv1.Reclaim) error {
	if r == nil {
		return nil
	}
	if m := h.cfg.State.Read().Machine(id); !state.IsSpot(m) || m.GetStatus().GetNotice().GetFromAgent() {
		return nil
	}
	notice := &provisionrv1.Notice{Kind: provider.NoticeSpot, Message: text.Head(r.GetMessage(), maxFact), FromAgent: true}
	if r.GetAt() > 0 {
		notice.At = timestamppb.New(time.Unix(r.GetAt(), 0))
	}
	record := &raftlogv1.RecordNotice{Id: id, Notice: notice}
	err := h.commitAsMachine(ctx, id, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordNotice{RecordNotice: record}})
	if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Conflict) {
		return nil // The machine is gone.
	}
	return err
}
