package workflow

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/times"
	"github.com/provisionr/provisionr/server/state"
)

const (
	build = `{name: build, rundeck: {url: "https://rundeck.example", job: j, options: {version: "7"}, token: token}}`
	// history is how often the job has run before: more than one page of executions.
	history = 300
)

// rundeckFaults configures the failures of a fakeRundeck.
type rundeckFaults struct {
	// slow delays the response to a start, and lost drops it.
	slow time.Duration
	lost bool
	// retries is how often Rundeck retries the job, and logErrors how often the final log cannot be read.
	retries, logErrors int
	// logPending is how often the final log is still being fetched from storage.
	logPending int
}

// fakeRundeck implements the calls that we use of Rundeck's API, for one job that takes a minute.
type fakeRundeck struct {
	rundeckFaults
	mu         sync.Mutex
	executions []*fakeExecution
}

type fakeExecution struct {
	options map[string]string
	end     time.Time
	// status applies from end on.
	status string
}

func (w *testEnv) serveRundeck(faults rundeckFaults) *fakeRundeck {
	f := &fakeRundeck{rundeckFaults: faults, executions: slices.Repeat([]*fakeExecution{{status: "succeeded"}}, history)}
	mux := http.NewServeMux()
	for pattern, handle := range map[string]func(*http.Request, int) any{
		"POST /api/21/job/j/run":            f.start,
		"GET /api/21/job/j/executions":      f.list,
		"GET /api/21/execution/{id}":        func(_ *http.Request, id int) any { return f.info(id) },
		"GET /api/21/execution/{id}/output": f.output,
		"POST /api/21/execution/{id}/abort": f.abort,
	} {
		mux.HandleFunc(pattern, func(out http.ResponseWriter, r *http.Request) {
			w.wantContains(r.Header.Get("X-Rundeck-Auth-Token"), "hunter2")
			id, _ := strconv.Atoi(r.PathValue("id"))
			f.mu.Lock()
			body := handle(r, id)
			f.mu.Unlock()
			responseLost := strings.HasSuffix(pattern, "/run") && (!times.Sleep(r.Context(), f.slow) || f.lost)
			if responseLost || body == nil {
				return
			}
			_ = json.NewEncoder(out).Encode(body)
		})
	}
	w.serve(mux.ServeHTTP)
	return f
}

func (f *fakeRundeck) info(id int) map[string]any {
	e := f.executions[id-1]
	info := map[string]any{"id": id, "status": e.status, "job": map[string]any{"options": e.options}}
	if time.Now().Before(e.end) {
		info["status"] = "running"
	} else if e.status == "failed-with-retry" {
		info["retriedExecution"] = map[string]any{"id": id + 1}
	}
	return info
}

func (f *fakeRundeck) start(r *http.Request, _ int) any {
	var request struct{ Options map[string]string }
	_ = json.NewDecoder(r.Body).Decode(&request)
	id := len(f.executions) + 1
	for range f.retries {
		f.executions = append(f.executions, &fakeExecution{options: request.Options, status: "failed-with-retry"})
	}
	f.executions = append(f.executions, &fakeExecution{options: request.Options, end: time.Now().Add(time.Minute), status: "succeeded"})
	return f.info(id)
}

// list leaves running executions off the first page unless they are asked for.
func (f *fakeRundeck) list(r *http.Request, _ int) any {
	var page []any
	for id := len(f.executions); id > 0 && strconv.Itoa(len(page)) != r.FormValue("max"); id-- {
		if info := f.info(id); (info["status"] == "running") == (r.FormValue("status") == "running") {
			page = append(page, info)
		}
	}
	return map[string]any{"executions": page}
}

func (f *fakeRundeck) output(_ *http.Request, id int) any {
	entries := []any{map[string]any{"log": "building"}}
	if e := f.executions[id-1]; !time.Now().Before(e.end) {
		if f.logErrors--; f.logErrors >= 0 {
			return nil
		}
		if f.logPending--; f.logPending >= 0 {
			return map[string]any{"pending": "The log is being retrieved", "entries": []any{}}
		}
		entries = append(entries, map[string]any{"log": "RUNDECK:DATA:image=app-" + e.options["version"]})
	}
	return map[string]any{"entries": entries}
}

func (f *fakeRundeck) abort(_ *http.Request, id int) any {
	if e := f.executions[id-1]; e.status != "aborted" {
		e.status, e.end = "aborted", time.Now().Add(5*time.Second)
	}
	return map[string]any{"abort": map[string]any{"status": "pending"}}
}

// A workflow step starts a job in Rundeck, an external job runner. Despite each fault and two changes of leader, the job must start
// exactly once, and its output must reach the next step.
func TestRundeckJobStartsOnce(t *testing.T) {
	for name, faults := range map[string]rundeckFaults{
		"no fault":                            {},
		"the leader dies before the response": {slow: 30 * time.Second},
		"the response is lost":                {lost: true},
		"Rundeck retries the job":             {retries: 1},
		"the log is unavailable at first":     {logErrors: 3},
		"the log is pending at first":         {logPending: 3},
	} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 0, func(w *testEnv) {
				f := w.serveRundeck(faults)
				w.startWorkflowWithSteps(build, `{name: use, tell: '{{ output "build.image" }}'}`)
				for range 2 {
					time.Sleep(20 * time.Second)
					w.restartLeader()
				}
				w.wantContains(state.CurrentStep(w.run()).GetOutput(), "building")
				w.waitForRun(runstate.Succeeded, "")
				w.wantContains(w.notifications(), "app-7")
				if n := len(f.executions) - history - faults.retries; n != 1 {
					t.Errorf("the job was started %d times, want once", n)
				}
			})
		})
	}
}

// With a slow response, the run is cancelled before it knows the execution's ID, and has to look the execution up.
func TestCancelAbortsTheRundeckJob(t *testing.T) {
	for _, slow := range []time.Duration{0, 5 * time.Second} {
		withWebPoolOfSize(t, 0, func(w *testEnv) {
			f := w.serveRundeck(rundeckFaults{slow: slow})
			w.startWorkflowWithSteps(build)
			time.Sleep(time.Second)
			w.must(w.controlRun("cancel"))
			w.waitForRun(runstate.Cancelled, "")
			if status := f.info(history + 1)["status"]; status != "aborted" {
				t.Errorf("with a response delayed by %s the execution is %s, want aborted", slow, status)
			}
		})
	}
}
