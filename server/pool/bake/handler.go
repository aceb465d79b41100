package bake

import (
	"context"
	"io"
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// maxResult bounds a machine's report in bytes.
const maxResult = 256 << 10

// Handler serves [cloudinit.BakePath] to the temporary machines that bake images. Such a machine downloads its recipe (the description
// of what to install) and the locked package files, and posts its result. The machine retries each request until it succeeds.
type Handler struct{ Config }

func (h Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id, file, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, cloudinit.BakePath), "/")
	b := h.Store.Read().Bake(id)
	switch {
	case b.GetLaunch() == nil || h.Tokens.CheckMachineToken(b.GetId(), b.GetLaunch().GetAttempt(), r.Header.Get(cloudinit.TokenHeader)) != nil:
		http.Error(w, "unknown machine or token", http.StatusForbidden)
	case r.Method == http.MethodPost:
		h.serveResult(w, r, b)
	case b.GetPhase() != raftlogv1.Bake_PHASE_INSTALLING:
		http.Error(w, "the bake has ended", http.StatusConflict)
	case file != "":
		h.serveFile(w, r, b, file)
	default:
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Cache-Control", "no-store")
		_, _ = w.Write(b.GetRecipe()) // A failure means that the client is gone.
	}
}

func (h Handler) serveResult(w http.ResponseWriter, r *http.Request, b *raftlogv1.Bake) {
	result := &agentv1.BakeResult{}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxResult))
	if err != nil || proto.Unmarshal(body, result) != nil {
		http.Error(w, "not the result of a bake", http.StatusBadRequest)
		return
	}
	if err := h.finish(r.Context(), b, result); err != nil {
		h.Logger.Warn("cannot record the result of a bake", "machine", b.GetId(), "error", err)
		http.Error(w, "cannot record it now", http.StatusServiceUnavailable)
	}
}

// finish commits the result that a baking machine has reported. It ignores the result if the bake is past the installing phase.
func (h Handler) finish(ctx context.Context, b *raftlogv1.Bake, result *agentv1.BakeResult) error {
	switch {
	case b.GetPhase() != raftlogv1.Bake_PHASE_INSTALLING:
		return nil
	case result.GetError() != "":
		return h.discard(ctx, b, true, text.Plain(result.GetError()))
	}
	b = state.ShallowCopy(b)
	b.Phase = raftlogv1.Bake_PHASE_CAPTURING
	if leftOut := result.GetLeftOut(); len(leftOut) > 0 {
		b.Reason = "each machine still installs " + text.Plain(text.Few(leftOut))
	}
	return h.record(ctx, &raftlogv1.RecordBake{Bake: b})
}
