package server

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api"
	"github.com/provisionr/provisionr/server/monitoring/metrics"
	"github.com/provisionr/provisionr/server/monitoring/tracing"
)

// startTracing creates the tracer if a collector is configured.
func (s *Server) startTracing() (err error) {
	if c := s.config; c.OTLPEndpoint != "" {
		s.tracer, err = tracing.New(tracing.Config{
			Endpoint: c.OTLPEndpoint, Server: c.Name, Version: c.Version, Store: s.store, Logger: c.Logger.With("part", "tracing"),
		})
	}
	return err
}

// traceLaunch starts a trace span for the launch of m, if tracing is on. The returned function ends the span with the launch's result.
func (s *Server) traceLaunch(ctx context.Context, m *provisionrv1.Machine) func(error) {
	if s.tracer == nil {
		return func(error) {}
	}
	return s.tracer.Launch(ctx, m)
}

func (s *Server) newMetrics() *metrics.Metrics {
	return metrics.New(metrics.Config{
		State: s.store.Read, Status: membership{s.node, s}.Status, Leader: s.node.Leader, Rollouts: api.Rollouts, DNS: s.dns.Stats, Ask: s.router.Ask,
		Connected: s.router.Connected, Commands: s.node.Commands, Plans: s.plans.Load, Differences: s.differences.Load,
	})
}

// newObservedAPI returns an API that serves and feeds the metrics, and creates traces if they are configured.
func (s *Server) newObservedAPI(m *metrics.Metrics, c api.Config) (*api.API, error) {
	c.Routes = m.Routes()
	c.Observe = func(ctx context.Context, method string) (context.Context, func(error)) {
		start := time.Now()
		return ctx, func(err error) { m.CountCall(method, time.Since(start), err) }
	}
	if s.tracer != nil {
		s.tracer.Instrument(&c)
	}
	return api.New(c)
}

// reportMissedChange counts and logs a bug in Provisionr itself. The planner's decisions and the machines' desired states are updated
// incrementally, and periodically checked against a full recomputation. Packages reconcile and session call reportMissedChange with the
// names of the items that differed.
func (s *Server) reportMissedChange(subjects []string) {
	s.differences.Add(1)
	s.config.Logger.Error("a change was missed and has now been taken up; please report this", "in", text.Few(subjects))
	if audit := s.config.Simulation.AuditPlans; audit != nil {
		audit("a change was missed in " + text.Few(subjects))
	}
}
