package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/status/attention"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// maxCells bounds the grid of a pool's machines.
	maxCells = 1000
	// notReady is the phase filter that selects all phases but ready.
	notReady = "not-ready"
)

func poolParents(pool string) []link {
	return []link{{Text: "Pools", URL: "/pools"}, {Text: pool, URL: "/pools/" + pool}}
}

// poolTab returns a handler that builds the head of a pool's page, and lets fill add the rest.
func poolTab(fill func(context.Context, *request, *provisionrv1.Pool, *page) error) handler {
	return func(ctx context.Context, r *request) (*page, error) {
		pool, err := r.getPool(ctx, r.name())
		if err != nil {
			return nil, err
		}
		name := nameOf(pool)
		base := "/pools/" + name
		p := &page{
			Title: name, State: pool.GetStatus().GetState(), Parents: poolParents(name)[:1], Refresh: onEvents(name),
			Subtitle: fmt.Sprintf("%s · generation %d", findings.Figures(pool), pool.GetMetadata().GetGeneration()),
			Tabs: append(tabs(base, "Machines", "Manifest", "Rollout", "Proofs", "Revisions", "Charts", "Events"),
				r.offer(provisionrv1.MachineService_Exec_FullMethodName, name, link{Text: "Logs", URL: base + "/logs"})...),
			Actions: slices.Concat(
				r.offer(provisionrv1.ManifestService_Apply_FullMethodName, name, link{Text: "Edit", URL: base + "/edit"}),
				r.offer(provisionrv1.PoolService_ScalePool_FullMethodName, name, link{Text: "Scale", URL: base + "/scale"})),
			More: slices.Concat(
				r.offer(provisionrv1.MachineService_Exec_FullMethodName, name, link{Text: "Run command", URL: base + "/exec"}),
				r.offer(provisionrv1.PoolService_DeletePool_FullMethodName, name, link{Text: "Delete", URL: base + "/delete"})),
		}
		return p, fill(ctx, r, pool, p)
	}
}

// tabs links the first tab to base, and the others to their names below it.
func tabs(base, first string, others ...string) []link {
	links := []link{{Text: first, URL: base}}
	for _, name := range others {
		links = append(links, link{Text: name, URL: base + "/" + strings.ToLower(name)})
	}
	return links
}

func (r *request) getPool(ctx context.Context, name string) (*provisionrv1.Pool, error) {
	return r.pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: name, Consistency: local})
}

func (r *request) listMachines(ctx context.Context, pool string) ([]*provisionrv1.Machine, error) {
	list, err := r.machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: pool, Consistency: local})
	return sortedBySlot(list.GetMachines()), err
}

type poolView struct {
	Pool         *provisionrv1.Pool
	Concerns     []concernView
	Summary      []aspect
	Rollout      *rolloutView
	Phases       []phaseShare
	Cells        []cell
	Machines     paged[*provisionrv1.Machine]
	Query, Phase string
}

func poolMachines(ctx context.Context, r *request, pool *provisionrv1.Pool, p *page) error {
	machines, errMachines := r.listMachines(ctx, nameOf(pool))
	rollout, errRollout := r.openRollout(ctx, pool)
	concerns := poolConcerns(pool, nil, machines, time.Now())
	v := poolView{
		Pool: pool, Concerns: r.describeConcerns(concerns), Summary: r.summarise(pool), Phases: phaseShares(machines),
		Query: r.FormValue("q"), Phase: r.FormValue("phase"),
	}
	if rollout != nil {
		v.Rollout = r.describeRollout(pool, rollout, p)
		if slices.ContainsFunc(concerns, func(c attention.Concern) bool { return c.Shows(rollout.GetFailure()) }) {
			v.Rollout.Failure = nil // The page need not repeat it.
		}
	}
	machines = filter(machines, func(m *provisionrv1.Machine) bool {
		return inState(word(m.GetStatus().GetPhase()), v.Phase) && machineMatches(v.Query, m)
	})
	v.Cells, v.Machines = cells(pool, head(machines, maxCells)), paginate(r.URL, "page", machines)
	p.view, p.Data, p.Command = "pool", v, command("describe pool", nameOf(pool))
	return cmp.Or(errMachines, errRollout)
}

// A cell is one machine in a grid.
type cell struct{ ID, Label, Class string }

func cells(pool *provisionrv1.Pool, machines []*provisionrv1.Machine) []cell {
	all := make([]cell, len(machines))
	for i, m := range machines {
		phase := word(m.GetStatus().GetPhase())
		all[i] = cell{nameOf(m), m.GetSpec().GetSlot() + ": " + phase, tone(phase)}
		if hold := m.GetStatus().GetHold(); hold != nil {
			all[i].Label, all[i].Class = all[i].Label+", "+findings.Held(hold), "warn"
		}
		if proven := m.GetStatus().GetProvenGeneration(); phase == "ready" && proven < pool.GetMetadata().GetGeneration() {
			all[i].Label += fmt.Sprint(", still on generation ", proven)
			all[i].Class += " behind"
		}
	}
	return all
}

// phaseShare is the machines in one phase, as a segment of a bar. X and Width are percentages.
type phaseShare struct {
	Phase    string
	Count    int
	X, Width float64
}

func phaseShares(machines []*provisionrv1.Machine) []phaseShare {
	counts := map[provisionrv1.Phase]int{}
	for _, m := range machines {
		counts[m.GetStatus().GetPhase()]++
	}
	var shares []phaseShare
	x := 0.0
	for _, phase := range firstIf(slices.Sorted(maps.Keys(counts)), func(p provisionrv1.Phase) bool { return p == provisionrv1.Phase_PHASE_READY }) {
		width := percent(counts[phase], len(machines))
		shares = append(shares, phaseShare{word(phase), counts[phase], x, width})
		x += width
	}
	return shares
}
