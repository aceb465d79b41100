// Package reclaim learns from a cloud's metadata service that a spot machine is about to be taken away.
//
// It only reads: it acknowledges no event, which would let the cloud act sooner. It uses no proxy and follows no redirect. An error is
// never taken for a notice, and the watch goes on after it.
package reclaim

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// pause is the time between requests. Azure recommends one second, because it may give only 30 seconds' notice.
	pause = time.Second
	// timeout bounds a request that does not wait for a change. Azure's first may take minutes, and is simply repeated.
	timeout = 5 * time.Second
	// maxAnswer bounds an answer, in bytes.
	maxAnswer = 1 << 20
)

// Service is a metadata service. Both fields are required.
type Service struct {
	// URL is its scheme and address.
	URL    string
	Logger *slog.Logger
}

// source asks one cloud's service. It returns nil while there is no notice.
type source interface {
	ask(context.Context, *client) (*agentv1.Reclaim, error)
}

// Await polls the metadata service until it announces that the machine will be reclaimed, and returns that notice. It returns nil if
// ctx ends first, or if this kind of provider sends no notices.
func (s Service) Await(ctx context.Context, kind string) *agentv1.Reclaim {
	cloud := map[string]source{"aws": &ec2{}, "gce": &gce{etag: "0"}, "azure": &azure{}}[kind]
	if cloud == nil {
		return nil
	}
	c := &client{url: s.URL}
	defer c.transport.CloseIdleConnections()
	for failing := false; ; {
		notice, err := cloud.ask(ctx, c)
		switch {
		case notice != nil, ctx.Err() != nil:
			return notice
		case err != nil && !failing:
			s.Logger.Warn("cannot ask the metadata service whether the machine is reclaimed", "error", err)
		case err == nil && failing:
			s.Logger.Info("the metadata service answers again")
		}
		failing = err != nil
		if !times.Sleep(ctx, pause) {
			return nil
		}
	}
}

// client uses a bare http.Transport, so that it uses no proxy and follows no redirect.
type client struct {
	url       string
	transport http.Transport
}

type request struct {
	// method defaults to GET.
	method, path string
	// header and value are the one header that each service demands.
	header, value string
	// waits is how long the service may delay its response in a long poll.
	waits time.Duration
}

type answer struct {
	status int
	etag   string
	body   []byte
}

// do sends a request, and returns an error unless the status is 200. The answer contains the status even then.
func (c *client) do(ctx context.Context, r request) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout+r.waits)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.method, c.url+r.path, nil)
	if err != nil {
		return answer{}, err
	}
	req.Header.Set(r.header, r.value)
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close()
	a := answer{status: resp.StatusCode, etag: resp.Header.Get("ETag")}
	if a.body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer)); err == nil && a.status != http.StatusOK {
		err = fmt.Errorf("%s answers with status %d", req.URL.Path, a.status)
	}
	return a, err
}
