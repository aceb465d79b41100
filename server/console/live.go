package console

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

// refresh tells the browser when to fetch a page again. The zero value means never.
type refresh struct {
	// Seconds is the longest time between two fetches, so that the page also shows changes that cause no event.
	Seconds int
	// OnEvent makes the browser fetch the page sooner, at the next event of Pool or, if Pool is empty, at any event.
	OnEvent bool
	Pool    string
}

// onEvents is the refresh of most pages.
func onEvents(pool string) refresh { return refresh{Seconds: 5, OnEvent: true, Pool: pool} }

// periodically is the refresh of pages that are too expensive to build for every event.
func periodically() refresh { return refresh{Seconds: 10} }

// isRefresh reports whether the request is an automatic refresh by a script, as opposed to navigation by the user.
func isRefresh(r *http.Request) bool { return r.Header.Get("Sec-Fetch-Dest") == "empty" }

// maxWait bounds a request to /changes, in seconds.
const maxWait = 60

// waitForChange is the long-polling endpoint /changes. It responds when there is an event after the given log index, when the timeout
// expires, or when the session ends. The response is always empty, because the browser then fetches its page again.
func (c *console) waitForChange(w http.ResponseWriter, r *http.Request) {
	after, errAfter := strconv.ParseUint(r.FormValue("after"), 10, 64)
	seconds, errSeconds := strconv.ParseUint(r.FormValue("seconds"), 10, 64)
	if errAfter != nil || errSeconds != nil {
		http.Error(w, "after and seconds must be numbers", http.StatusBadRequest)
		return
	}
	defer w.WriteHeader(http.StatusNoContent)
	session, err := c.authenticate(r)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(auth.NewContext(r.Context(), session), time.Duration(min(seconds, maxWait))*time.Second)
	defer cancel()
	stream, err := c.events.WatchEvents(ctx, &provisionrv1.ListEventsRequest{Pool: r.FormValue("pool"), After: after, Limit: 1})
	if err == nil {
		_, err = stream.Recv()
	}
	if err != nil && !errs.Is(err, errs.Unauthenticated) {
		<-ctx.Done() // Wait out the timeout, so that a failing watch does not make the browser poll faster.
	}
}
