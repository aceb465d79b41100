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

// serveLiveness always answers 200. It ignores the cluster's health, because restarting a server does not bring back a quorum.
func serveLiveness(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }

// serveReadiness answers 200 if the server is healthy and has applied everything that the leader has committed.
func (a *API) serveReadiness(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
	defer cancel()
	canSync := a.config.Raft.Leader() != "" && a.config.Fault() == nil
	if canSync && a.config.Syncer.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER) != nil {
		auth.WriteError(w, errs.New(errs.Unavailable, "this server has not caught up with the leader").WithHint("`provisionr cluster members` shows each server's progress"))
		return
	}
	a.serveHealth(w, r)
}

// serveHealth answers 200 when this server has a cluster's state, knows a leader and can write, else 503.
func (a *API) serveHealth(w http.ResponseWriter, _ *http.Request) {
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
