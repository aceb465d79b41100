package workflow

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

const (
	// callTimeout bounds an HTTP request, and maxResponse the bytes that are read of its response.
	callTimeout = time.Minute
	maxResponse = 4 << 20
)

// httpCall is the operation of a call step, which sends an HTTP request. A request with any method but GET is sent at most once.
type httpCall struct {
	method, url, body string
	headers           map[string]string
	// secret names the bearer token; empty for none.
	secret string
}

func (c httpCall) execute(ctx context.Context, x *executor) outcome {
	hasEffect := c.method != http.MethodGet
	// An inherited operation was already due under the previous Raft leader. An unknown outcome pauses the run for an operator.
	if hasEffect && x.inherited {
		return outcome{unknown: true, problem: "the leader changed, and the previous one may have sent the request"}
	}
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, err := http.NewRequestWithContext(traced, c.method, c.url, strings.NewReader(c.body))
	if err != nil {
		return outcome{problem: "the rendered URL is not valid"}
	}
	req.Header.Set("Idempotency-Key", x.key)
	if c.body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	// Sort the headers, so that the result is deterministic if two names differ only in case.
	for _, name := range slices.Sorted(maps.Keys(c.headers)) {
		req.Header.Set(name, c.headers[name])
	}
	used := secrets{}
	if c.secret != "" {
		token, err := used.open(x, c.secret)
		if err != nil {
			return outcomeOf(err)
		}
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
	}
	if err := x.confirmLeader(ctx); err != nil {
		return outcomeOf(err)
	}
	body, status, err := x.send(req)
	if err != nil {
		return outcome{problem: clip(err.Error()), unknown: hasEffect && connected.Load()}
	}
	var out outcome
	out.output, out.outputProblem = x.responseOutput(used.redact(string(body)))
	if status >= http.StatusBadRequest {
		out.problem = joinReasons(fmt.Sprintf("%s answered %d", req.URL.Host, status), text.Clip(strings.TrimSpace(out.output), maxReason))
	} else if status >= http.StatusMultipleChoices {
		out.warning = fmt.Sprintf("the answer was %d, and a redirect is not followed: the request may have had no effect", status)
	}
	return out
}

func (x *executor) confirmLeader(ctx context.Context) error {
	return retryWhileUnavailable(ctx, func() error { return x.VerifyLeader(ctx) })
}

// send returns the body and status of a response; its errors have kind Unavailable. Because requests carry credentials, it follows no
// redirect and names only the host in errors.
func (x *executor) send(req *http.Request) (body []byte, status int, err error) {
	client := http.Client{
		Transport: x.Transport, Timeout: callTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err == nil {
		defer resp.Body.Close()
		body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	}
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	if err != nil {
		return nil, 0, errs.New(errs.Unavailable, "cannot call %s: %w", req.URL.Host, err)
	}
	return body, resp.StatusCode, nil
}
