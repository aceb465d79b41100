package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/progress"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// countSelected estimates how many machines a list of selectors matches. The server makes the actual selection.
func countSelected(ctx context.Context, c *session.Client, selectors string) (n int) {
	for selector := range strings.SplitSeq(selectors, ",") {
		_, pool, isPool := strings.Cut(selector, "pool/")
		if !isPool && selector != "all" {
			n++
			continue
		}
		list, _ := c.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: pool}) // The upgrade itself reports errors.
		for _, m := range list.GetMachines() {
			if phase := m.GetStatus().GetPhase(); phase > provisionrv1.Phase_PHASE_LAUNCHING && phase != provisionrv1.Phase_PHASE_GONE {
				n++
			}
		}
	}
	return n
}

// upgradeReport prints the progress and results of `agents upgrade`. With few agents, it prints each result on arrival. With many, the
// output is folded: agents with the same result share one line, printed at the end. Failures are always printed immediately.
type upgradeReport struct {
	out     io.Writer
	meter   *progress.Meter
	pace    progress.Pace
	folded  bool
	total   int
	results []*provisionrv1.UpgradeAgentsResponse
	counts  map[string]int
}

func startUpgradeReport(out io.Writer, total int, full bool) *upgradeReport {
	r := &upgradeReport{out: out, meter: progress.Start(out), folded: render.ShouldFold(total, full), total: total, counts: map[string]int{}}
	r.showProgress()
	return r
}

func (r *upgradeReport) add(m *provisionrv1.UpgradeAgentsResponse) {
	r.results = append(r.results, m)
	r.counts[m.GetState()]++
	if !r.folded || m.GetState() == "failed" {
		r.meter.Print(r.resultLine(m.GetMachine(), m))
	}
	r.showProgress()
}

func (r *upgradeReport) showProgress() {
	done := len(r.results)
	r.total = max(r.total, done)
	r.pace.Observe(time.Now(), r.total-done)
	r.meter.Show(progress.Status{Summary: r.summary(), Done: done, Total: r.total, Estimate: r.pace.Estimate()})
}

func (r *upgradeReport) summary() string {
	return fmt.Sprintf("%s: %d upgraded, %d had it already, %d failed, %d left",
		text.Count(r.total, "agent"), r.counts["upgraded"], r.counts["current"], r.counts["failed"], r.total-len(r.results))
}

func (r *upgradeReport) finish() {
	r.meter.Close()
	if !r.folded || len(r.results) == 0 {
		return
	}
	outcome := func(m *provisionrv1.UpgradeAgentsResponse) string { return r.resultLine("", m) }
	for _, g := range fold.By(r.results, (*provisionrv1.UpgradeAgentsResponse).GetMachine, outcome) {
		if g.Items[0].GetState() != "failed" {
			fmt.Fprintln(r.out, r.resultLine(g.Title(), g.Items[0]))
		}
	}
	fmt.Fprintln(r.out, r.summary())
}

func (r *upgradeReport) resultLine(names string, m *provisionrv1.UpgradeAgentsResponse) string {
	style, result := render.Green, fmt.Sprintf("%s (%s)", m.GetState(), m.GetVersion())
	switch m.GetState() {
	case "failed":
		style, result = render.Red, "failed: "+m.GetError()
	case "current":
		style, result = render.Plain, fmt.Sprintf("has it already (%s)", m.GetVersion())
	}
	return style.Paint(render.Clean(names+": "+result), render.Colours(r.out))
}
