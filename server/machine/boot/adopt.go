package boot

import (
	"net/http"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

// AdoptPath, followed by a machine's ID, is the URL path of its adoption script.
const AdoptPath = "/boot/v1/adopt/"

// serveAdopt serves the script that joins an existing machine to the cluster. It requires the machine's join token, and works only until
// the machine has joined.
func (h *Handler) serveAdopt(w http.ResponseWriter, r *http.Request) {
	m := h.config.Machine(r.PathValue("machine"))
	id, attempt := m.GetMetadata().GetName(), m.GetStatus().GetAttempt()
	if m == nil || len(id) > 63 {
		refuseAdoption(w, "unknown machine or token", http.StatusForbidden)
		return
	}
	if err := h.config.Tokens.CheckMachineToken(id, attempt, r.Header.Get(cloudinit.TokenHeader)); err != nil {
		if errs.Is(err, errs.Unauthenticated) {
			refuseAdoption(w, "unknown machine or token", http.StatusForbidden)
		} else {
			h.config.Logger.Warn("cannot check a token", "machine", id, "error", err)
			refuseAdoption(w, "try again", http.StatusServiceUnavailable)
		}
		return
	}
	switch {
	case m.GetStatus().GetSessionSeen() || !isBooting(m.GetStatus().GetPhase()):
		refuseAdoption(w, "the machine has joined already, or is no longer expected to", http.StatusConflict)
		return
	case !h.limiterOf(id).Allow():
		w.Header().Set("Retry-After", "1")
		refuseAdoption(w, "too many requests for this machine", http.StatusTooManyRequests)
		return
	}
	script, err := h.config.Adopt(m)
	if err != nil {
		h.config.Logger.Warn("cannot render the script of a machine", "machine", id, "error", err)
		refuseAdoption(w, "there is no script for this machine now", errs.KindOf(err).HTTPStatus())
		return
	}
	w.Header().Set("Content-Type", "text/x-shellscript; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(script) // A failure means that the client is gone.
}

// refuseAdoption responds with a script that prints the reason and fails, because the command that adopts a machine pipes every
// response into a shell.
func refuseAdoption(w http.ResponseWriter, reason string, status int) {
	http.Error(w, "echo "+text.ShellQuote("provisionr: cannot adopt this machine: "+reason)+" >&2; exit 1", status)
}
