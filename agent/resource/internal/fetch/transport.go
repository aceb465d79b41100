package fetch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/provisionr/provisionr/internal/errs"
)

const (
	maxRedirects = 5
	maxHeader    = 1 << 20
	// openTimeout bounds dialling, and the TLS handshake.
	openTimeout = 20 * time.Second
)

// newRoute returns a client that uses the proxy, if there is one, for all hosts but loopback and those in noProxy.
func newRoute(proxy string, noProxy []string) *http.Client {
	proxyFor := (&httpproxy.Config{HTTPProxy: proxy, HTTPSProxy: proxy, NoProxy: strings.Join(noProxy, ",")}).ProxyFunc()
	return &http.Client{
		CheckRedirect: checkRedirect,
		Transport: &http.Transport{
			Proxy:                  func(req *http.Request) (*url.URL, error) { return proxyFor(req.URL) },
			OnProxyConnectResponse: checkTunnel,
			DialContext:            (&net.Dialer{Timeout: openTimeout}).DialContext,
			TLSHandshakeTimeout:    openTimeout,
			MaxResponseHeaderBytes: maxHeader,
			DisableKeepAlives:      true,
			// Digests and ranges refer to the bytes as the server has them.
			DisableCompression: true,
		},
	}
}

// checkRedirect bounds redirects and keeps them from leaving TLS.
func checkRedirect(next *http.Request, via []*http.Request) error {
	if len(via) > maxRedirects {
		return fmt.Errorf("more than %d redirections", maxRedirects)
	}
	from, to := via[len(via)-1].URL.Scheme, next.URL.Scheme
	allowed := to == "https" || (to == "http" && from != "https")
	if !allowed {
		return errs.New(errs.Denied, "a redirection leads to %s", Redacted(next.URL.String()))
	}
	// Referer would reveal the previous URL's query, which may contain a signature, to the next server.
	next.Header.Del("Referer")
	// net/url escapes a space in the path, but not in the query.
	next.URL.RawQuery = strings.ReplaceAll(next.URL.RawQuery, " ", "%20")
	return nil
}

// checkTunnel turns a refused CONNECT into an error that mentions the proxy and the status code, which net/http's own error omits.
func checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return errs.New(errs.Unavailable, "the proxy answers %s", resp.Status)
	}
	return nil
}

// withoutURL drops the URL that net/http and net/url put into their errors, with any credentials in it.
func withoutURL(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return wrapped.Err
	}
	return err
}
