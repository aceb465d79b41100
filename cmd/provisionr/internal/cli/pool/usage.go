package pool

import (
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const usageTimeout = time.Second

// writeUsage prints a machine's uptime, CPU and memory usage, and the states of its services. It prints nothing if they are
// unavailable.
func writeUsage(ctx context.Context, c *session.Client, d render.Details, id string) {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	u, _ := c.Machines.GetMachineUsage(ctx, &provisionrv1.GetMachineRequest{Name: id})
	if u.GetUptime() != nil {
		d.Field("uptime", u.GetUptime().AsDuration().String())
	}
	if u != nil && u.CpuBusy != nil {
		d.Field("cpu", fmt.Sprintf("%.0f%% of %s in use", 100*u.GetCpuBusy(), text.Count(int(u.GetCpus()), "CPU")))
	}
	if size := u.GetMemoryBytes(); size > 0 {
		d.Field("memory", findings.Bytes(size-u.GetMemoryAvailableBytes())+" of "+findings.Bytes(size)+" in use")
	}
	for _, s := range u.GetServices() {
		state := s.GetUnit() + ": " + s.GetState()
		if s.GetSince() != nil {
			state += " for " + render.Age(s.GetSince())
		}
		d.Field("service", state)
	}
}
