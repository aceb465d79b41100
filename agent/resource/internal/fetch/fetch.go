// Package fetch downloads files over HTTP and verifies their digest. It tries URLs in order, uses the machine's proxy, limits size and
// idle time, and resumes interrupted transfers.
package fetch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"net/url"
	"os"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// idleTimeout is how long a transfer may go without receiving data.
	idleTimeout = 45 * time.Second
	// maxValidator is the longest ETag that is stored for resuming a download, in a file whose name ends in validatorSuffix.
	maxValidator    = 512
	validatorSuffix = ".validator"
)

// Client downloads files. It is safe for concurrent use.
type Client struct {
	// routes are the direct and the proxied client. They are tried in order until one gets a response.
	routes      []*http.Client
	idleTimeout time.Duration
}

// New returns a Client with a machine's proxy settings. If the proxy is meant for all programs (ProxyEnvironment), it is used for every
// host not in NoProxy. If it is meant only for the package manager, it is used only when a direct request gets no response.
func New(m *agentv1.MachineComponent) (*Client, error) {
	proxy := m.GetHttpProxy()
	if _, err := url.Parse(proxy); err != nil {
		return nil, errs.New(errs.Invalid, "cannot use the proxy: %w", withoutURL(err))
	}
	c := &Client{idleTimeout: idleTimeout}
	if proxy == "" || !m.GetProxyEnvironment() {
		c.routes = append(c.routes, newRoute("", nil))
	}
	if proxy != "" {
		c.routes = append(c.routes, newRoute(proxy, m.GetNoProxy()))
	}
	return c, nil
}

// Bytes downloads a file of at most max bytes into memory, from the first URL that serves content with the SHA-256 digest sum.
func (c *Client) Bytes(ctx context.Context, urls []string, sum []byte, max int64) (content []byte, err error) {
	receive := func(resp *http.Response) error {
		if resp.StatusCode != http.StatusOK {
			return statusError(resp)
		}
		var b bytes.Buffer
		if err := copyLimited(&b, resp.Body, max); err != nil {
			return err
		}
		if got := sha256.Sum256(b.Bytes()); !bytes.Equal(got[:], sum) {
			return digestError(got[:], sum)
		}
		content = b.Bytes()
		return nil
	}
	err = tryEach(urls, func(u string) error { return c.transfer(ctx, u, 0, "", receive) })
	return content, err
}

// tryEach tries URLs in order until one succeeds. If none does, the error lists every failure.
func tryEach(urls []string, f func(string) error) error {
	var failed []error
	kind := errs.Unavailable
	for _, u := range urls {
		err := f(u)
		if err == nil {
			return nil
		}
		if errs.Is(err, errs.Denied) || errs.Is(err, errs.Exhausted) {
			kind = errs.KindOf(err)
		}
		failed = append(failed, fmt.Errorf("%s: %w", Redacted(u), err))
	}
	return errs.New(kind, "cannot fetch: %w", errors.Join(failed...))
}

// Redacted returns a URL without its password and its query, which may contain a signature.
func Redacted(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return "an unreadable URL"
	}
	u.RawQuery, u.Fragment = "", ""
	return u.Redacted()
}

func digestError(got, want []byte) error {
	return errs.New(errs.Denied, "its SHA-%d is %x, wanted %x", 8*len(got), got, want)
}

func statusError(resp *http.Response) error {
	kind := errs.Unavailable
	if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusGone {
		kind = errs.NotFound
	}
	return errs.New(kind, "the server answers %s", resp.Status)
}

// transfer requests the bytes from offset onwards and passes f the response of the first route that gets one.
func (c *Client) transfer(ctx context.Context, u string, offset int64, validator string, f func(*http.Response) error) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u, nil)
	if err != nil {
		return withoutURL(err)
	}
	if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		if validator != "" {
			req.Header.Set("If-Range", validator)
		}
	}
	var failed []error
	for _, route := range c.routes {
		answered, err := c.send(route, req, f)
		if answered {
			return err
		}
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

// send makes a request by one route and passes the response, if there is one, to f. It cancels a stalled request.
func (c *Client) send(route *http.Client, req *http.Request, f func(*http.Response) error) (answered bool, _ error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	defer cancel(nil)
	stalled := time.AfterFunc(c.idleTimeout, func() { cancel(fmt.Errorf("no data received for %s", c.idleTimeout)) })
	defer stalled.Stop()
	resp, err := route.Do(req.WithContext(ctx))
	if err != nil {
		return false, withoutURL(err)
	}
	defer resp.Body.Close()
	body := resp.Body
	resp.Body = io.NopCloser(readerFunc(func(p []byte) (int, error) {
		n, err := body.Read(p)
		stalled.Reset(c.idleTimeout)
		if err != nil && err != io.EOF && context.Cause(ctx) != nil {
			err = context.Cause(ctx)
		}
		return n, err
	}))
	return true, f(resp)
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func copyLimited(w io.Writer, r io.Reader, max int64) error {
	n, err := io.Copy(w, io.LimitReader(r, max+1))
	if err == nil && n > max {
		return errs.New(errs.Exhausted, "it is larger than %d bytes", max)
	}
	return err
}

// File downloads at most max bytes with hash sum to a file below root, resuming after any existing content. After an error the content is
// kept for the next attempt, unless its hash or size was wrong.
func (c *Client) File(ctx context.Context, root *os.Root, name string, urls []string, h hash.Hash, sum []byte, max int64) error {
	f, err := root.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	p := &partialDownload{client: c, root: root, validatorFile: name + validatorSuffix, file: f, hash: h, sum: sum, max: max}
	if err := tryEach(urls, func(u string) error { return p.fetchFrom(ctx, u) }); err != nil {
		return err
	}
	if err := root.Remove(p.validatorFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return f.Sync()
}
