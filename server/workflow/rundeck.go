package workflow

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
)

const (
	// rundeckAPI is the path of an API version that has everything used here.
	rundeckAPI = "/api/21/"
	// rundeckPoll is the interval between requests for an execution's status, as in Rundeck's own client. The log of a running
	// execution is fetched less often, because each new tail is a commit.
	rundeckPoll    = 2 * time.Second
	rundeckLogPoll = 10 * time.Second
	// rundeckLogLines is how much of the end of an execution's log becomes the step's output.
	rundeckLogLines = 50
	// rundeckInFlight is how long an abandoned start request may still take to create its execution.
	rundeckInFlight = 10 * time.Second
	// rundeckRetryPeriod is how long a lookup or an abort is retried while Rundeck is unavailable.
	rundeckRetryPeriod = 2 * time.Minute
	// rundeckKeyOption is the job option that carries the operation's key. Rundeck has no idempotency keys of its own.
	rundeckKeyOption = "provisionr"
	// rundeckDataPrefix marks KEY=VALUE lines for Rundeck's log filter "Key Value Data".
	rundeckDataPrefix = "RUNDECK:DATA:"
)

// rundeckJob is the operation that starts a job in Rundeck, an external job runner, and waits for it to end.
type rundeckJob struct {
	url, job string
	// secret names the API token.
	secret  string
	options map[string]string
	// handle is the id of the execution, if the step has recorded one.
	handle string
}

// execution is a run of a job in Rundeck's API.
type execution struct {
	ID           int      `json:"id"`
	Status       string   `json:"status"`
	CustomStatus string   `json:"customStatus"`
	Permalink    string   `json:"permalink"`
	FailedNodes  []string `json:"failedNodes"`
	Job          struct {
		Options map[string]any `json:"options"`
	} `json:"job"`
	// Retry is the execution that Rundeck started because this one failed.
	Retry struct {
		ID int `json:"id"`
	} `json:"retriedExecution"`
}

func (e *execution) active() bool {
	return slices.Contains([]string{"running", "queued", "scheduled", "failed-with-retry"}, e.Status)
}

func (e *execution) String() string {
	s := fmt.Sprintf("execution %d has status %s", e.ID, cmp.Or(e.CustomStatus, e.Status))
	if len(e.FailedNodes) > 0 {
		s += ", failed on " + joinNames(e.FailedNodes)
	}
	return clip(joinReasons(s, e.Permalink))
}

// rundeckClient makes the API calls of one operation.
type rundeckClient struct {
	rundeckJob
	x     *executor
	token string
	// id is the execution, or 0 if none is known.
	id int
}

// connect returns a client for the job. If it may have been started without its id being recorded, the execution is looked up.
func (j rundeckJob) connect(ctx context.Context, x *executor, mayHaveStarted bool) (*rundeckClient, error) {
	token, err := secrets{}.open(x, j.secret)
	c := &rundeckClient{rundeckJob: j, x: x, token: strings.TrimSpace(token)}
	c.id, _ = strconv.Atoi(j.handle) // An empty handle gives 0.
	if err == nil && c.id == 0 && mayHaveStarted {
		err = c.find(ctx)
	}
	return c, err
}

func (j rundeckJob) execute(ctx context.Context, x *executor) outcome {
	c, err := j.connect(ctx, x, x.inherited)
	if err != nil {
		return outcome{problem: err.Error(), unknown: x.inherited}
	}
	if c.id == 0 {
		err := c.start(ctx)
		if errs.Is(err, errs.Unavailable) && c.find(ctx) != nil { // The job may have started although the response was lost.
			return outcome{problem: err.Error(), unknown: true}
		}
		if c.id == 0 {
			return outcomeOf(err)
		}
	}
	return c.pollExecution(ctx)
}

func (j rundeckJob) abort(ctx context.Context, x *executor) outcome {
	c, err := j.connect(ctx, x, true)
	if err == nil && c.id != 0 {
		err = retryRundeck(ctx, func() error { return c.kill(ctx) })
	}
	if err != nil {
		return outcomeOf(fmt.Errorf("the job may still be running: %w", err))
	}
	return outcome{}
}

// retryRundeck repeats a call for rundeckRetryPeriod while Rundeck is unavailable.
func retryRundeck(ctx context.Context, call func() error) error {
	ctx, cancel := context.WithTimeout(ctx, rundeckRetryPeriod)
	defer cancel()
	return retryWhileUnavailable(ctx, call)
}

func (c *rundeckClient) start(ctx context.Context) error {
	if err := c.x.confirmLeader(ctx); err != nil {
		return err
	}
	options := maps.Clone(c.options)
	options[rundeckKeyOption] = c.x.key
	var e execution
	if err := c.call(ctx, http.MethodPost, "job/"+c.job+"/run", map[string]any{"options": options}, &e); err != nil {
		return err
	}
	if c.id = e.ID; c.id == 0 {
		return errs.New(errs.Invalid, "the response names no execution: check the step's url")
	}
	return nil
}

// find sets id to the execution that carries the operation's key, if there is one.
func (c *rundeckClient) find(ctx context.Context) error {
	if !times.Sleep(ctx, rundeckInFlight) {
		return ctx.Err()
	}
	// Whether running executions sort first or last in the full list depends on Rundeck's database.
	for _, query := range []string{"status=running&max=200", "max=200"} {
		var list struct{ Executions []execution }
		if err := retryRundeck(ctx, func() error { return c.call(ctx, http.MethodGet, "job/"+c.job+"/executions?"+query, nil, &list) }); err != nil {
			return err
		}
		for _, e := range list.Executions {
			if e.Job.Options[rundeckKeyOption] == c.x.key {
				c.id = e.ID
				return nil
			}
		}
	}
	return nil
}

// pollExecution reports the status and log of the execution until it ends. It keeps polling while Rundeck is unavailable.
func (c *rundeckClient) pollExecution(ctx context.Context) outcome {
	var out outcome
	var logged time.Time
	for {
		e, err := c.latest(ctx)
		out.handle = strconv.Itoa(c.id)
		switch {
		case errs.Is(err, errs.Unavailable):
			out.problem = clip(err.Error())
		case err != nil:
			return outcome{handle: out.handle, problem: clip(err.Error()), unknown: true}
		case !e.active():
			return c.result(ctx, e)
		case time.Since(logged) >= rundeckLogPoll:
			out.output, _ = c.log(ctx) // It is fetched again at the end.
			out.problem, logged = e.String(), time.Now()
		}
		c.x.report(ctx, out)
		if !times.Sleep(ctx, rundeckPoll) {
			return out
		}
	}
}

// result returns the outcome of a finished execution. Later steps depend on the log, so a success without it is unknown.
func (c *rundeckClient) result(ctx context.Context, e *execution) outcome {
	out := outcome{handle: strconv.Itoa(c.id)}
	err := retryRundeck(ctx, func() (err error) {
		out.output, err = c.log(ctx)
		return err
	})
	switch {
	case e.Status != "succeeded":
		out.problem = e.String()
	case err != nil:
		out.problem, out.unknown = clip(fmt.Sprintf("execution %d succeeded, but its log cannot be read: %v", c.id, err)), true
	}
	return out
}

// latest returns the execution, after moving id along the retries that Rundeck has started.
func (c *rundeckClient) latest(ctx context.Context) (*execution, error) {
	for {
		e := &execution{}
		if err := c.call(ctx, http.MethodGet, fmt.Sprintf("execution/%d", c.id), nil, e); err != nil || e.Retry.ID <= c.id {
			return e, err
		}
		c.id = e.Retry.ID
	}
}

// kill aborts the execution. It fails with kind Unavailable until the execution has ended, because an abort may be only pending.
func (c *rundeckClient) kill(ctx context.Context) error {
	e, err := c.latest(ctx)
	if err != nil || !e.active() {
		return err
	}
	var response struct {
		Abort struct{ Status, Reason string }
	}
	if err := c.call(ctx, http.MethodPost, fmt.Sprintf("execution/%d/abort", c.id), nil, &response); err != nil {
		return err
	}
	return errs.New(errs.Unavailable, "the abort of execution %d has status %s", c.id, joinReasons(response.Abort.Status, response.Abort.Reason))
}

// log returns the end of the execution's log.
func (c *rundeckClient) log(ctx context.Context) (string, error) {
	var response struct {
		Entries []struct{ Log string }
		// Rundeck answers 200 also while it fetches a log from its storage, and for one that it has lost.
		Pending, Error string
	}
	err := c.call(ctx, http.MethodGet, fmt.Sprintf("execution/%d/output?lastlines=%d", c.id, rundeckLogLines), nil, &response)
	switch {
	case response.Pending != "":
		err = errs.New(errs.Unavailable, "%s", response.Pending)
	case response.Error != "":
		err = errs.New(errs.NotFound, "%s", response.Error)
	}
	var lines []string
	for _, e := range response.Entries {
		lines = append(lines, e.Log)
	}
	all := strings.Join(lines, "\n")
	return clip(all[max(0, len(all)-maxOutput):]), err
}

// call makes one API request. Errors that are worth a retry have kind Unavailable.
func (c *rundeckClient) call(ctx context.Context, method, path string, body, into any) error {
	var data bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&data).Encode(body); err != nil {
			return errs.New(errs.Internal, "cannot encode a request: %w", err)
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.url, "/")+rundeckAPI+path, &data)
	if err != nil {
		return errs.New(errs.Invalid, "the step's url is not valid")
	}
	req.Header.Set("X-Rundeck-Auth-Token", c.token)
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Content-Type", "application/json")
	response, status, err := c.x.send(req)
	switch {
	case err != nil:
		return err
	case status >= http.StatusInternalServerError:
		return errs.New(errs.Unavailable, "%s answered %d", req.URL.Host, status)
	case status >= http.StatusMultipleChoices:
		var failure struct{ Message string }
		_ = json.Unmarshal(response, &failure) // A proxy's error page is not JSON.
		return errs.New(errs.Invalid, "%s answered %d: %s", req.URL.Host, status, cmp.Or(failure.Message, http.StatusText(status)))
	}
	if err := json.Unmarshal(response, into); err != nil {
		return errs.New(errs.Invalid, "cannot decode the response of %s: %w", req.URL.Host, err)
	}
	return nil
}
