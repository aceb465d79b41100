package clouds

import (
	"bytes"
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// apiCall is a vendor-independent description of an API request.
type apiCall struct {
	// action as the vendor calls it.
	action string
	kind   kind
	// terminates are the provider's ids of the instances that the call terminates.
	terminates []string
}

// response is a recorded or fabricated HTTP response.
type response struct {
	status int
	header http.Header
	body   []byte
	at     time.Time
}

// instance is the actual state of an instance in a fake cloud.
type instance struct {
	id, machine, slot string
	// live is set if the instance is starting or running, and not being terminated.
	live, running bool
}

// vendor is a fake cloud's HTTP server, with the cloud-specific operations that the tests need to inject faults and inspect resources.
type vendor interface {
	http.Handler
	// provider returns a new Provisionr provider for this cloud with no cached state, as after a server restart.
	provider(*http.Client) (provider.Provider, error)
	// classify returns the action and kind of a request.
	classify(r *http.Request, body []byte) apiCall
	// throttled returns the vendor's rate-limit response, and unavailable its server error. The random source chooses among variants.
	throttled(apiCall, *rand.Rand) response
	unavailable(apiCall, *rand.Rand) response
	// instances returns the instances that currently exist.
	instances() []instance
	// launchCounts counts the instances that were ever made, by machine.
	launchCounts() map[string]int
	// poolsWithFirewall returns the pools that have at least part of a firewall group, or nil if the cloud has no such groups.
	poolsWithFirewall() map[string]bool
	// unattachedResources lists resources, such as disks, that belong to no instance.
	unattachedResources() []string
	// kill stops an instance without Provisionr's involvement.
	kill(t failer, i instance)
}

// failer is what helpers need of testing.TB.
type failer interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// maxHistory limits the responses that are stored for each request.
const maxHistory = 64

// proxy injects faults into the calls to a vendor's fake server.
type proxy struct {
	vendor vendor
	// decide chooses the fault for a call, and happened is called with the fault that was injected.
	decide   func(apiCall) (fault, *rand.Rand)
	happened func(apiCall, fault)
	// depose takes the leadership away from whoever has it.
	depose func()
	// beforeCall and afterCall run around each call that reaches the server.
	beforeCall, afterCall func(apiCall)

	inFlight sync.WaitGroup
	mu       sync.Mutex
	history  map[string][]response
}

// ServeHTTP chooses a fault for the call (fate_test.go defines them), and injects it before or after forwarding. Once the request has
// been read, a forwarded call takes effect even if the client has given up.
func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.inFlight.Add(1)
	defer p.inFlight.Done()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	q := p.vendor.classify(r, body)
	what, rng := p.decide(q)
	key := r.Method + " " + r.URL.String() + " " + string(body)
	old, ok := p.earlier(key, rng, what)
	if what == stale && !ok {
		what = noFault
	}
	p.happened(q, what)
	switch what {
	case cut:
		panic(http.ErrAbortHandler)
	case unavailable:
		p.vendor.unavailable(q, rng).write(w)
		return
	case throttled:
		p.vendor.throttled(q, rng).write(w)
		return
	case stale:
		old.write(w)
		return
	case slow:
		time.Sleep(between(rng, 0, maxCallDelay*9/10))
	case late:
		p.depose()
		time.Sleep(between(rng, time.Second, maxCallDelay))
	}
	a := p.forward(q, key, r, body)
	switch what {
	case lost:
		panic(http.ErrAbortHandler)
	case unavailableAfter:
		a = p.vendor.unavailable(q, rng)
	case throttledAfter:
		a = p.vendor.throttled(q, rng)
	case slow:
		time.Sleep(between(rng, 0, maxCallDelay))
	case truncated:
		a.header.Set("Content-Length", strconv.Itoa(len(a.body)))
		a.body = a.body[:len(a.body)*rng.IntN(100)/100]
		a.write(w)
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	a.write(w)
}

// forward passes the call to the server, and stores the responses to list calls for replaying.
func (p *proxy) forward(q apiCall, key string, r *http.Request, body []byte) response {
	p.beforeCall(q)
	r = r.WithContext(context.WithoutCancel(r.Context()))
	r.Body = io.NopCloser(bytes.NewReader(body))
	recorder := httptest.NewRecorder()
	p.vendor.ServeHTTP(recorder, r)
	a := response{recorder.Code, recorder.Header(), recorder.Body.Bytes(), time.Now()}
	p.afterCall(q)
	if q.kind == listCall && a.status == http.StatusOK {
		p.mu.Lock()
		defer p.mu.Unlock()
		all := p.history[key]
		p.history[key] = append(all[max(0, len(all)-maxHistory+1):], a)
	}
	return a
}

// earlier returns a recent response to the same request if the fault is stale.
func (p *proxy) earlier(key string, rng *rand.Rand, what fault) (response, bool) {
	if what != stale {
		return response{}, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []response
	for _, a := range p.history[key] {
		if time.Since(a.at) <= maxResponseAge {
			all = append(all, a)
		}
	}
	if len(all) == 0 {
		return response{}, false
	}
	// Choose the oldest half of the time, because newer responses differ little from the current one.
	if rng.IntN(2) == 0 {
		return all[0], true
	}
	return all[rng.IntN(len(all))], true
}

func (a response) write(w http.ResponseWriter) {
	maps.Copy(w.Header(), a.header)
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body)
}

func newResponse(status int, contentType, body string) response {
	return response{status: status, header: http.Header{"Content-Type": {contentType}}, body: []byte(body)}
}

// gatewayErrorPage returns the HTML error page of a load balancer.
func gatewayErrorPage() response {
	return newResponse(http.StatusServiceUnavailable, "text/html", "<html><body><h1>503 Service Temporarily Unavailable</h1></body></html>")
}
