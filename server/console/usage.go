package console

import (
	"context"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/chart"
	"github.com/provisionr/provisionr/server/console/format"
	"github.com/provisionr/provisionr/server/console/lists"
)

const (
	// A page waits for an agent for usageTimeout while a person waits for the page, and for usageRefreshTimeout in a live update.
	usageTimeout        = 400 * time.Millisecond
	usageRefreshTimeout = 2 * time.Second
)

// usageView is what a machine uses now or, failing that, its last facts.
type usageView struct {
	// Live is true if the agent has answered.
	Live     bool
	Meters   []chart.Meter
	Uptime   string
	Services []serviceRow
}

type serviceRow struct {
	*provisionrv1.ServiceState
	Logs string
}

// usageOf never fails: a machine's page is needed most when its agent does not answer.
func (r *request) usageOf(ctx context.Context, m *provisionrv1.Machine) *usageView {
	if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return nil
	}
	var now *provisionrv1.MachineUsage
	if s := m.GetStatus(); s.GetAgent() != nil && s.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE {
		timeout := usageTimeout
		if isRefresh(r.Request) {
			timeout = usageRefreshTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		now, _ = r.machines.GetMachineUsage(ctx, &provisionrv1.GetMachineRequest{Name: nameOf(m), Consistency: local})
	}
	v := &usageView{Live: now != nil, Meters: chart.Meters(now, m.GetStatus().GetFacts())}
	if now.GetUptime() != nil {
		v.Uptime = format.Duration(now.GetUptime().AsDuration())
	}
	for _, s := range now.GetServices() {
		v.Services = append(v.Services, serviceRow{s, r.logsOf(m.GetSpec().GetPool(), nameOf(m), s.GetUnit())})
	}
	v.Services = lists.FirstIf(v.Services, func(s serviceRow) bool { return s.GetState() == "failed" })
	return v
}
