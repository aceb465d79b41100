package api

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/status/updates"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A user with a grant on only pool web sees the package updates of that pool, and is denied any other selector.
func TestUpdatesHonourGrants(t *testing.T) {
	c := newTenants(t)
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		list := &agentv1.UpdateList{Pending: 1, Packages: []*agentv1.InstalledPackage{{Name: "libssl3"}}}
		return &agentv1.Answer{Kind: &agentv1.Answer_Updates{Updates: list}}, nil
	}
	team := provisionrv1.NewMachineServiceClient(c.dial(c.cert(pki.User, "team")))
	for _, selectors := range [][]string{nil, {"all"}, {"pool/web", "web-1"}} {
		resp, err := team.GetUpdates(t.Context(), &provisionrv1.GetUpdatesRequest{Selectors: selectors})
		if err != nil || len(resp.Machines) != 1 || len(resp.Packages) != 1 || strings.Contains(resp.String(), "payroll") {
			t.Errorf("%q: got %v, %v, want only web-1 and its package", selectors, resp, err)
		}
	}
	for _, selector := range []string{"pool/payroll", "payroll-1", "pool/none", "none-1", ""} {
		_, err := team.GetUpdates(t.Context(), &provisionrv1.GetUpdatesRequest{Selectors: []string{selector}})
		if !errs.Is(errs.FromRPC(err), errs.Denied) {
			t.Errorf("%q: got %v, want Denied", selector, err)
		}
	}
}

func TestUpdatesWithoutAnAnswerAreUnknown(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 4))
	failures := map[string]error{
		c.addRunningMachine("web", 1): errs.New(errs.Unavailable, "away"),
		c.addRunningMachine("web", 2): errs.New(errs.Timeout, "slow"),
		c.addRunningMachine("web", 3): errs.New(errs.Conflict, "web-3: cannot run rpm"),
		c.addRunningMachine("web", 4): nil,
	}
	c.agents.ask = func(_ context.Context, id string, _ *agentv1.Ask) (*agentv1.Answer, error) { return nil, failures[id] }
	resp, err := provisionrv1.NewMachineServiceClient(c.dialAs(viewer)).GetUpdates(t.Context(), &provisionrv1.GetUpdatesRequest{
		Package: "a", OlderThan: "1",
	})
	c.must(err)
	for i, want := range []string{"not connected", "did not answer", "cannot run rpm", "did not answer"} {
		if m := resp.Machines[i]; m.State != updates.Unknown || !strings.Contains(m.Unknown, want) {
			t.Errorf("got %v, want %q", m, want)
		}
	}
}

func TestUpdatesRefuseInvalidRequests(t *testing.T) {
	for _, req := range []*provisionrv1.GetUpdatesRequest{{OlderThan: "1"}, {Package: "libssl*"}, {Package: "a", OlderThan: "v3"}} {
		if err := checkUpdatesRequest(req); !errs.Is(err, errs.Invalid) {
			t.Errorf("%v: got %v, want Invalid", req, err)
		}
	}
}

func TestUpdatesOfTenThousandMachinesAreBounded(t *testing.T) {
	var packages []*agentv1.InstalledPackage
	for i := range 150 {
		packages = append(packages, &agentv1.InstalledPackage{Name: fmt.Sprint("package", i)})
	}
	table := updateTable{packages: map[packageKey][]string{}}
	for i := range 10_000 {
		table.add(&provisionrv1.MachineUpdates{Machine: fmt.Sprint("web-", i)}, packages)
	}
	resp := table.response()
	if size := proto.Size(resp); len(resp.Machines) != 10_000 || len(resp.Packages) != 150 || !resp.Truncated || size > 12<<20 {
		t.Errorf("%d machines and %d packages in %d bytes, truncated: %t; want 10000 and 150 in at most 12 MiB, truncated",
			len(resp.Machines), len(resp.Packages), size, resp.Truncated)
	}
}
