package metrics

import (
	"context"
	"net/http"
	"path"
	"regexp"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

// Config of the metrics. All fields are required.
type Config struct {
	State func() *state.Snapshot
	// Status is this server's view of itself, and Leader the leader's name or "".
	Status func() *provisionrv1.MemberStatus
	Leader func() string
	// Commands and Plans count the commands that this server has applied and the plans of its control loop.
	Commands, Plans func() uint64
	// Differences counts how often a full recomputation has found that an incremental update was missed.
	Differences func() uint64
	// Rollouts returns the rollout status of each pool.
	Rollouts func(*state.Snapshot) []*provisionrv1.RolloutStatus
	// DNS returns the counters of each DNS listener.
	DNS func() []dnsserver.Stats
	// Connected returns the IDs of the machines whose agents are connected to any server, and whether all servers are counted.
	Connected func() (map[string]bool, bool)
	// Ask sends a request to a machine's agent, through whichever server it is connected to.
	Ask func(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// Metrics collects and serves the Prometheus metrics of one server. It is safe for concurrent use.
type Metrics struct {
	config          Config
	registry        *prometheus.Registry
	calls, rejected *prometheus.CounterVec
	durations       *prometheus.HistogramVec
}

// New returns the metrics of a server.
func New(c Config) *Metrics {
	m := &Metrics{
		config: c, registry: prometheus.NewRegistry(),
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "provisionr_api_calls_total", Help: "API calls that ended, by outcome: ok or the kind of error.",
		}, []string{"method", "outcome"}),
		rejected: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "provisionr_api_rejected_total", Help: "Requests rejected for their credential or by a rate limit.",
		}, []string{"outcome"}),
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "provisionr_api_call_duration_seconds", Help: "Duration of API calls, including streams and long polls.",
			Buckets: []float64{.001, .005, .025, .1, .5, 2.5, 10, 60},
		}, []string{"method"}),
	}
	for _, kind := range []errs.Kind{errs.Unauthenticated, errs.Denied, errs.Exhausted} {
		m.rejected.WithLabelValues(string(kind)) // rate() needs the initial zero.
	}
	m.registry.MustRegister(m.calls, m.rejected, m.durations, collector(m.collectServer), collector(m.collectPools), collector(m.collectWorkflows),
		collector(m.collectProviders), goCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// CountCall records an API call that ended.
func (m *Metrics) CountCall(fullMethod string, took time.Duration, err error) {
	method, outcome := path.Base(fullMethod), "ok"
	if err != nil {
		outcome = string(errs.KindOf(err))
	}
	m.calls.WithLabelValues(method, outcome).Inc()
	m.durations.WithLabelValues(method).Observe(took.Seconds())
}

// CountRejection records a request that did not pass authentication.
func (m *Metrics) CountRejection(kind errs.Kind) { m.rejected.WithLabelValues(string(kind)).Inc() }

// Routes returns the handlers by ServeMux pattern. They expect the caller's session in the request's context.
func (m *Metrics) Routes() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"GET /metrics":                 forClusterViewers(promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{}).ServeHTTP),
		"GET /metrics/machines/{name}": m.serveMachine,
		"GET /prometheus/servers":      forClusterViewers(m.discoverServers),
		"GET /prometheus/machines":     m.discoverMachines,
	}
}

func forClusterViewers(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if allowed(w, r, "") {
			next(w, r)
		}
	}
}

// allowed reports whether the caller may see a pool, or the cluster for "". If not, it answers the request.
func allowed(w http.ResponseWriter, r *http.Request, pool string) bool {
	if auth.Sees(r.Context(), pool) {
		return true
	}
	auth.WriteError(w, errs.New(errs.Denied, "cannot read this path: it is outside the caller's pools").
		WithHint("use a token with the role viewer on the whole cluster"))
	return false
}

// goCollector adds the live heap to the runtime's usual metrics. Those include garbage, which hides a slow leak.
func goCollector() prometheus.Collector {
	live := collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile("^/gc/heap/live:bytes$")}
	return collectors.NewGoCollector(collectors.WithGoCollectorRuntimeMetrics(live))
}
