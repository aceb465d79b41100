package api

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestOnlyOperatorsReadTheDiffsOfResources(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	c.addRunningMachine("web", 1)
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		list := &agentv1.ResourceList{Resources: []*agentv1.ResourceChange{{Resource: "file//etc/motd", Diff: "-old"}}}
		return &agentv1.Answer{Kind: &agentv1.Answer_Resources{Resources: list}}, nil
	}
	for role, want := range map[provisionrv1.Role]string{viewer: "", operator: "-old"} {
		resp, err := provisionrv1.NewMachineServiceClient(c.dialAs(role)).ListResources(t.Context(), &provisionrv1.GetMachineRequest{Name: "web-1"})
		c.must(err)
		if len(resp.Resources) != 1 || resp.Resources[0].Diff != want {
			t.Errorf("%s got %v, want one resource with the diff %q", role, resp, want)
		}
	}
}

func TestMeasureClocksOmitsSilentMachines(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 2))
	silent := c.addRunningMachine("web", 1)
	c.addRunningMachine("web", 2)
	c.agents.ask = func(_ context.Context, id string, _ *agentv1.Ask) (*agentv1.Answer, error) {
		if id == silent {
			return nil, errs.New(errs.Unavailable, "not connected")
		}
		ahead := &agentv1.Measurement{Time: timestamppb.New(time.Now().Add(time.Hour))}
		return &agentv1.Answer{Kind: &agentv1.Answer_Measurement{Measurement: ahead}}, nil
	}
	resp, err := provisionrv1.NewPoolServiceClient(c.dialAs(viewer)).MeasureClocks(t.Context(), &provisionrv1.MeasureClocksRequest{Pool: "web"})
	c.must(err)
	if len(resp.Clocks) != 1 || resp.Clocks[0].Machine != "web-2" || resp.Clocks[0].Offset.AsDuration().Round(time.Hour) != time.Hour {
		t.Errorf("got %v, want only web-2, an hour ahead", resp)
	}
}

// A viewer may read a machine's usage. The server drops invalid numbers from the agent's report, and truncates its list of services.
func TestViewersReadUsageWithinBounds(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	c.addRunningMachine("web", 1)
	c.agents.ask = func(_ context.Context, _ string, ask *agentv1.Ask) (*agentv1.Answer, error) {
		m := &agentv1.Measurement{MemoryBytes: 8, CpuBusy: new(math.NaN())}
		if ask.GetMeasure().GetActivity() {
			m.Services = slices.Repeat([]*agentv1.UnitActivity{{Unit: "nginx.service"}}, 1000)
		}
		return &agentv1.Answer{Kind: &agentv1.Answer_Measurement{Measurement: m}}, nil
	}
	got, err := provisionrv1.NewMachineServiceClient(c.dialAs(viewer)).GetMachineUsage(t.Context(), &provisionrv1.GetMachineRequest{Name: "web-1"})
	c.must(err)
	if got.MemoryBytes != 8 || got.CpuBusy != nil || got.Uptime != nil || len(got.Services) != 64 {
		t.Errorf("got %v, want the memory and 64 services", got)
	}
}
