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
	// usageTimeout is how long a page load waits for a machine's agent. An automatic refresh, for which no user is waiting, uses
	// usageRefreshTimeout.
	usageTimeout        = 400 * time.Millisecond
	usageRefreshTimeout = 2 * time.Second
)

// usageView shows a machine's current resource usage or, if its agent does not respond, the facts that it last reported.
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

// usageOf returns a machine's resource usage, or nil if the machine is gone. It ignores errors, because a machine's page is needed most
// when its agent does not respond.
func (r *request) usageOf(ctx context.Context, m *provisionrv1.Machine) *usageView {
	if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return nil
	}
	var usage *provisionrv1.MachineUsage
	if s := m.GetStatus(); s.GetAgent() != nil && s.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE {
		timeout := usageTimeout
		if isRefresh(r.Request) {
			timeout = usageRefreshTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		usage, _ = r.machines.GetMachineUsage(ctx, &provisionrv1.GetMachineRequest{Name: nameOf(m), Consistency: localRead})
	}
	v := &usageView{Live: usage != nil, Meters: chart.Meters(usage, m.GetStatus().GetFacts())}
	if usage.GetUptime() != nil {
		v.Uptime = format.Duration(usage.GetUptime().AsDuration())
	}
	for _, s := range usage.GetServices() {
		v.Services = append(v.Services, serviceRow{s, r.logsOf(m.GetSpec().GetPool(), nameOf(m), s.GetUnit())})
	}
	v.Services = lists.FirstIf(v.Services, func(s serviceRow) bool { return s.GetState() == "failed" })
	return v
}
