package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

// readyTimeout is how long a ready server may take to catch up with the leader.
const readyTimeout = 2 * time.Second

// live ignores the cluster, because restarting a server does not bring back a quorum.
func live(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }

// ready answers 200 if the server is healthy and has applied everything that the leader has committed.
func (a *API) ready(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
	defer cancel()
	if a.config.Raft.Leader() != "" && a.config.Fault() == nil && a.config.Syncer.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER) != nil {
		auth.WriteError(w, errs.New(errs.Unavailable, "this server has not caught up with the leader").WithHint("`provisionr cluster members` shows each server's progress"))
		return
	}
	a.health(w, r)
}

// health answers 200 when this server has a cluster's state, knows a leader and can write, else 503.
func (a *API) health(w http.ResponseWriter, _ *http.Request) {
	switch fault := a.config.Fault(); {
	case fault != nil:
		auth.WriteError(w, errs.New(errs.Unavailable, "this server cannot write: %w", fault).WithHint("%s", errs.HintOf(fault)))
	case a.config.State.Read().Cluster() == nil:
		auth.WriteError(w, errs.New(errs.Unavailable, "the cluster is not initialised"))
	case a.config.Raft.Leader() == "":
		auth.WriteError(w, errs.New(errs.Unavailable, "no leader is known"))
	default:
		w.Header().Set("Content-Type", "text/plain")
		// A failure to write means that the client is gone.
		_, _ = w.Write([]byte("ok\n"))
	}
}
