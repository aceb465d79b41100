package workflow

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/server/state"
)

// handlerTransport serves requests in memory. A handler that writes no body breaks the connection.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if trace := httptrace.ContextClientTrace(req.Context()); trace != nil {
		trace.GotConn(httptrace.GotConnInfo{})
	}
	response := httptest.NewRecorder()
	if h.ServeHTTP(response, req); response.Body.Len() == 0 || req.Context().Err() != nil {
		return nil, errors.New("connection reset by peer")
	}
	return response.Result(), nil
}

// serve routes the loop's HTTP requests to a handler.
func (w *testEnv) serve(h http.HandlerFunc) {
	w.addSecret()
	w.transport = handlerTransport{h}
	w.restartLeader()
	time.Sleep(time.Second)
}

const postStep = `{name: call, call: {url: "https://hooks.example/deploy"}}`

// Step a outputs "x y/?", which step b inserts into its URL. The fake server echoes the request, including the bearer token, which must
// be masked in the step's output.
func TestCallEscapesValuesAndRedactsItsToken(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.serve(func(out http.ResponseWriter, r *http.Request) {
			fmt.Fprintln(out, r.Method, r.URL.RequestURI(), r.Header.Get("Authorization"))
		})
		w.startWorkflowWithSteps(`{name: a, tell: "x y/?"}`, `{name: b, call: {url: 'https://hooks.example/{{ output "a" }}', secret: token}}`)
		w.wantContains(state.CurrentStep(w.waitForRun(runstate.Succeeded, "")).GetOutput(), "POST /x%20y%2F%3F Bearer [secret token]")
	})
}

func TestCallFailsOnAnErrorStatus(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.serve(func(out http.ResponseWriter, _ *http.Request) { http.Error(out, "frozen", http.StatusConflict) })
		w.startWorkflowWithSteps(postStep)
		w.waitForRun(runstate.Failed, "hooks.example answered 409: frozen")
	})
}

func TestCallWarnsOfARedirect(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.serve(func(out http.ResponseWriter, _ *http.Request) { http.Error(out, "see /login", http.StatusFound) })
		w.startWorkflowWithSteps(postStep)
		w.waitForRun(runstate.Succeeded, "a redirect is not followed")
	})
}

// The connection breaks after the POST was sent. It may have taken effect, so the run pauses until a user decides.
func TestCallWithoutAResponseIsUnknown(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.serve(func(http.ResponseWriter, *http.Request) {})
		w.startWorkflowWithSteps(postStep)
		w.waitForRun(runstate.Paused, "unknown")
		w.must(w.controlRun("skip"))
		w.waitForRun(runstate.Succeeded, "")
	})
}

func TestNewLeaderDoesNotRepeatACall(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		w.startWorkflowWithSteps(postStep)
		time.Sleep(time.Second)
		w.restartLeader()
		w.waitForRun(runstate.Paused, "the previous one may have sent the request")
	})
}
