package api

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func TestExecOnSeveralSelectors(t *testing.T) {
	c := newTenants(t)
	c.addRunningMachine("web", 2)
	c.agents.exec = func(_ context.Context, _ string, send func(*provisionrv1.ExecResponse) error) error {
		return send(&provisionrv1.ExecResponse{Event: &provisionrv1.ExecResponse_Exit{}})
	}
	team, clusterOperator := c.dial(c.cert(pki.User, "team")), c.dialAs(operator)
	for _, test := range []struct {
		team                      bool // call as the user who operates only pool web
		selector, selectors, want string
		wantErr                   errs.Kind
	}{
		{selectors: "web-2 payroll-1", want: "payroll-1 web-2"},
		{selectors: "web-1 pool/web web-1", want: "web-1 web-2"},
		{selectors: "web-1 web-9", wantErr: errs.NotFound},
		{selector: "all", selectors: "web-1", wantErr: errs.Invalid},
		{wantErr: errs.Invalid},
		{team: true, selectors: "web-1 web-2", want: "web-1 web-2"},
		{team: true, selectors: "web-1 payroll-1", wantErr: errs.Denied},
		{team: true, selectors: "web-1 all", wantErr: errs.Denied},
	} {
		conn := clusterOperator
		if test.team {
			conn = team
		}
		request := &provisionrv1.ExecRequest{Selector: test.selector, Selectors: strings.Fields(test.selectors), Command: []string{"true"}}
		stream, err := provisionrv1.NewMachineServiceClient(conn).Exec(t.Context(), request)
		var ran []string
		for err == nil {
			var r *provisionrv1.ExecResponse
			if r, err = stream.Recv(); err == nil {
				ran = append(ran, r.Machine)
			}
		}
		slices.Sort(ran)
		if errors.Is(err, io.EOF) {
			err = nil
		}
		if got := strings.Join(ran, " "); got != test.want || errs.KindOf(errs.FromRPC(err)) != test.wantErr {
			t.Errorf("ran on %q with error %v, want %+v", got, err, test)
		}
	}
}

func TestMachinesHaveTheCurrentLabelsOfTheirPool(t *testing.T) {
	c := newTenants(t)
	conn := c.dialAs(operator)
	watch, err := provisionrv1.NewWatchServiceClient(conn).Watch(t.Context(), &provisionrv1.WatchRequest{Kinds: []string{"machines"}, LabelSelector: "env=prod"})
	c.must(err)
	if first, err := watch.Recv(); err != nil || first.GetBookmark() == nil {
		t.Fatalf("before the pool has the label: got %v, %v, want only a bookmark", first, err)
	}
	labelled := c.poolWith("web", "")
	labelled.GetPool().Metadata.Labels = map[string]string{"env": "prod"}
	c.commit(labelled)
	list, err := provisionrv1.NewMachineServiceClient(conn).ListMachines(t.Context(), &provisionrv1.ListMachinesRequest{LabelSelector: "env=prod"})
	if err != nil || len(list.Machines) != 1 || list.Machines[0].Spec.Slot != "web-1" {
		t.Fatalf("the list has %v, %v, want web-1", list, err)
	}
	if next, err := watch.Recv(); err != nil || next.GetPut().GetMachine().GetSpec().GetSlot() != "web-1" {
		t.Errorf("the watch sends %v, %v, want web-1", next, err)
	}
	if stored := c.store.Read().Machine(list.Machines[0].Metadata.Name).Metadata.Labels; len(stored) > 0 {
		t.Errorf("the machine's stored labels = %v, want none", stored)
	}
}

// While a replacement for web-1 is being prepared, Exec runs only on the current web-1, unless the replacement is selected by its ID.
// web-2, which has not been launched, is reported as left out.
func TestExecReachesEachSlotOnce(t *testing.T) {
	const replacement = "m-aaaaaaaaaaaaaaaa"
	c := newCluster(t)
	c.commit(c.poolWith("web", "safety: {maxSurge: 1}"))
	c.addRunningMachine("web", 1)
	c.addMachine("web", 2)
	create := &raftlogv1.CreateMachine{Id: replacement, Pool: "web", Index: 1, PoolGeneration: 1, Heir: true}
	launch := &raftlogv1.BeginLaunch{Launch: &provisionrv1.LaunchRequest{MachineId: replacement, Attempt: 1}}
	for _, command := range []*raftlogv1.Command{
		{Kind: &raftlogv1.Command_CreateMachine{CreateMachine: create}}, {Kind: &raftlogv1.Command_BeginLaunch{BeginLaunch: launch}},
	} {
		_, err := c.Do(t.Context(), nil, newID(), command)
		c.must(err)
	}
	c.setPhase(replacement, provisionrv1.Phase_PHASE_LAUNCHING, provisionrv1.Phase_PHASE_CONVERGING)
	c.agents.exec = func(_ context.Context, _ string, send func(*provisionrv1.ExecResponse) error) error {
		return send(&provisionrv1.ExecResponse{Event: &provisionrv1.ExecResponse_Exit{}})
	}
	client := provisionrv1.NewMachineServiceClient(c.dialAs(operator))
	for selectors, want := range map[string]string{"pool/web": "web-1", "all": "web-1", "pool/web " + replacement: replacement + " web-1"} {
		stream, err := client.Exec(t.Context(), &provisionrv1.ExecRequest{Selectors: strings.Fields(selectors), Command: []string{"true"}})
		c.must(err)
		var ran []string
		for r, err := stream.Recv(); !errors.Is(err, io.EOF); r, err = stream.Recv() {
			c.must(err)
			ran = append(ran, r.Machine)
		}
		header, err := stream.Header()
		c.must(err)
		left := header.Get("provisionr-left-out")
		if slices.Sort(ran); strings.Join(ran, " ") != want || !slices.Equal(left, []string{"web-2"}) {
			t.Errorf("%s: ran on %q and left out %q, want %q and web-2", selectors, ran, left, want)
		}
	}
}
