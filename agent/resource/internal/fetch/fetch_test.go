package fetch

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestNoProxyHostsBypassTheProxy(t *testing.T) {
	noProxy := []string{"mirror.example", ".internal", "*.corp", "10.0.0.0/8", "odd.example:8080"}
	for raw, want := range map[string]bool{
		"http://mirror.example/x": true, "http://MIRROR.example:80/x": true, "http://a.mirror.example/": true, "http://notmirror.example/": false,
		"https://x.internal/": true, "http://a.corp/": true, "http://10.1.2.3/": true, "http://11.1.2.3/": false,
		"http://odd.example:8080/": true, "http://odd.example/": false, "http://localhost:1/": true, "http://127.0.0.2/": true,
	} {
		u, err := url.Parse(raw)
		if err != nil {
			t.Fatal(err)
		}
		via, err := newRoute("http://proxy.example", noProxy).Transport.(*http.Transport).Proxy(&http.Request{URL: u})
		if err != nil || (via == nil) != want {
			t.Errorf("%s: proxy %v, %v, want direct = %t", raw, via, err, want)
		}
	}
}

func TestBytesBoundsAndProxy(t *testing.T) {
	proxied := 0
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxied++
		w.Write([]byte(strings.Repeat("x", 100)))
	}))
	defer proxy.Close()
	c, err := New(&agentv1.MachineComponent{HttpProxy: proxy.URL, ProxyEnvironment: true})
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256([]byte(strings.Repeat("x", 100)))
	if got, err := c.Bytes(t.Context(), []string{"http://files.example/x"}, sum[:], 100); err != nil || len(got) != 100 || proxied != 1 {
		t.Errorf("%d bytes, proxied %d, %v, want 100 bytes in 1 proxied request", len(got), proxied, err)
	}
	if _, err := c.Bytes(t.Context(), []string{"http://files.example/x"}, sum[:], 99); !errs.Is(err, errs.Exhausted) {
		t.Errorf("over the size limit: %v, want Exhausted", err)
	}
}

func TestStalledTransferTimesOut(t *testing.T) {
	release := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Write([]byte("x"))
		w.(http.Flusher).Flush()
		<-release
	}))
	defer s.Close()
	defer close(release)
	c, err := New(&agentv1.MachineComponent{})
	if err != nil {
		t.Fatal(err)
	}
	c.idleTimeout = 50 * time.Millisecond
	if _, err := c.Bytes(t.Context(), []string{s.URL}, nil, 100); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "no data received for") {
		t.Errorf("got %v, want an idle timeout of kind Unavailable", err)
	}
}

// connectProxy is a fake proxy that accepts only authenticated CONNECT requests, tunnels them all to one address, and counts them.
type connectProxy struct {
	to     string
	opened int
}

func (p *connectProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if user, password, _ := (&http.Request{Header: http.Header{"Authorization": r.Header["Proxy-Authorization"]}}).BasicAuth(); user != "u" || password != "p" {
		w.WriteHeader(http.StatusProxyAuthRequired)
		return
	}
	if r.Method != http.MethodConnect {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	there, err := net.Dial("tcp", p.to)
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	p.opened++
	w.WriteHeader(http.StatusOK)
	here, read, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(there, read) // includes bytes that are already buffered
		_ = there.Close()
	}()
	_, _ = io.Copy(here, there)
	_ = here.Close()
}

// Downloads over TLS work directly, through a proxy for all programs, and through the package manager's proxy as a fallback. Redirects
// are followed, except from HTTPS to HTTP.
func TestTLSRoutesAndRedirects(t *testing.T) {
	content := []byte("content")
	sum := sha256.Sum256(content)
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(content) }))
	defer plain.Close()
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "/x", http.StatusFound)
		case "/round":
			http.Redirect(w, r, "/round", http.StatusFound)
		case "/out":
			http.Redirect(w, r, plain.URL, http.StatusFound)
		default:
			_, _ = w.Write(content)
		}
	}))
	defer secure.Close()
	counter := &connectProxy{to: secure.Listener.Addr().String()}
	proxy := httptest.NewServer(counter)
	defer proxy.Close()
	via := strings.Replace(proxy.URL, "//", "//u:p@", 1)
	for name, c := range map[string]struct {
		machine     *agentv1.MachineComponent
		url         string
		wantTunnels int
		wantError   string
	}{
		"direct":           {&agentv1.MachineComponent{}, "https://example.com/x", 0, ""},
		"redirected":       {&agentv1.MachineComponent{}, "https://example.com/moved", 0, ""},
		"in circles":       {&agentv1.MachineComponent{}, "https://example.com/round", 0, "redirections"},
		"out of TLS":       {&agentv1.MachineComponent{}, "https://example.com/out", 0, "a redirection leads to"},
		"through a tunnel": {&agentv1.MachineComponent{HttpProxy: via, ProxyEnvironment: true}, "https://example.com/x", 1, ""},
		"proxy fallback":   {&agentv1.MachineComponent{HttpProxy: via}, "https://example.com/x", 1, ""},
		"wrong password":   {&agentv1.MachineComponent{HttpProxy: proxy.URL, ProxyEnvironment: true}, "https://example.com/x", 0, "407"},
	} {
		t.Run(name, func(t *testing.T) {
			client, err := New(c.machine)
			if err != nil {
				t.Fatal(err)
			}
			for _, route := range client.routes {
				transport := route.Transport.(*http.Transport)
				transport.TLSClientConfig = secure.Client().Transport.(*http.Transport).TLSClientConfig
				transport.DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
					switch {
					case address == proxy.Listener.Addr().String():
						return net.Dial(network, address)
					case name == "proxy fallback":
						return nil, errors.New("unreachable")
					}
					return net.Dial(network, counter.to)
				}
			}
			counter.opened = 0
			got, err := client.Bytes(t.Context(), []string{c.url}, sum[:], 100)
			if c.wantError != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantError) {
					t.Errorf("error %v, want one with %q", err, c.wantError)
				}
				return
			}
			if err != nil || string(got) != string(content) || counter.opened != c.wantTunnels {
				t.Errorf("%q, %d tunnels, %v, want %q and %d tunnels", got, counter.opened, err, content, c.wantTunnels)
			}
		})
	}
}

func TestOnlyTheHeaderIsLimited(t *testing.T) {
	large := strings.Repeat("x", 2<<20)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/header" {
			w.Header().Set("Padding", large)
		}
		io.WriteString(w, large)
	}))
	defer s.Close()
	c, err := New(nil)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256([]byte(large))
	for path, fails := range map[string]bool{"/header": true, "/body": false} {
		if _, err := c.Bytes(t.Context(), []string{s.URL + path}, sum[:], 4<<20); (err != nil) != fails {
			t.Errorf("%s: %v, want failure = %t", path, err, fails)
		}
	}
}

func TestContentIsNotDecompressed(t *testing.T) {
	var packed bytes.Buffer
	if err := gzip.NewWriter(&packed).Close(); err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		w.Write(packed.Bytes())
	}))
	defer s.Close()
	c, err := New(nil)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(packed.Bytes())
	if _, err := c.Bytes(t.Context(), []string{s.URL}, sum[:], 100); err != nil {
		t.Error(err)
	}
}

func TestRedirectWithASpaceInItsQuery(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("name") != "a b" {
			http.Redirect(w, r, "/?name=a b", http.StatusFound)
		}
	}))
	defer s.Close()
	c, err := New(&agentv1.MachineComponent{})
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(nil)
	if _, err := c.Bytes(t.Context(), []string{s.URL}, sum[:], 100); err != nil {
		t.Error(err)
	}
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestEachRouteHasItsOwnIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answersAfter := func(delay time.Duration) *http.Client {
			return &http.Client{Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
				select {
				case <-r.Context().Done():
					return nil, r.Context().Err()
				case <-time.After(delay):
					return httptest.NewRecorder().Result(), nil
				}
			})}
		}
		c := &Client{idleTimeout: idleTimeout, routes: []*http.Client{answersAfter(time.Hour), answersAfter(idleTimeout / 2)}}
		sum := sha256.Sum256(nil)
		if _, err := c.Bytes(t.Context(), []string{"http://files.example/x"}, sum[:], 1); err != nil {
			t.Error(err)
		}
	})
}
