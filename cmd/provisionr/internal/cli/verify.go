package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
)

type verifyFlags struct {
	output  output
	cached  bool
	timeout time.Duration
}

func newVerify(o *options) *cobra.Command {
	var f verifyFlags
	cmd := &cobra.Command{
		Use:   "verify [POOL...]",
		Short: "Check every assumption on every machine",
		Long: `Rerun all proofs on the machines of the given pools (default: all pools) and show the results as a
table.

  ok     proven
  n/a    cannot be checked on this machine; the reason follows the table
  FAIL   failed; the expected and actual values, the observer and a remedy follow the table

The exit code is 1 if a proof fails or is missing.`,
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
	}
	cmd.RunE = o.run(func(ctx context.Context, c *client, args []string) error {
		return runVerify(ctx, c, o.streams, f, args)
	})
	f.output.register(cmd, "table", "json", "junit")
	cmd.Flags().BoolVar(&f.cached, "cached", false, "show the last reported results instead of rerunning the proofs")
	cmd.Flags().DurationVar(&f.timeout, "timeout", time.Minute, "how long to wait for the machines")
	return cmd
}

// matrix holds a pool's proofs by machine and assumption.
type matrix struct {
	pool        string
	machines    []*provisionrv1.Machine
	assumptions []string
	// proofs by machine id, then assumption: the machine's own and its peers'.
	proofs map[string]map[string][]*provisionrv1.Proof
}

func runVerify(ctx context.Context, c *client, s Streams, f verifyFlags, pools []string) error {
	if len(pools) == 0 {
		list, err := c.Pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{})
		if err != nil {
			return err
		}
		for _, p := range list.Pools {
			pools = append(pools, p.GetMetadata().GetName())
		}
	}
	if len(pools) == 0 {
		return errs.New(errs.NotFound, "cannot verify: there is no pool").WithHint("create one with `provisionr apply -f examples/web.yaml`")
	}
	var matrices []matrix
	for _, pool := range pools {
		response, err := proofsOf(ctx, c, f, pool)
		if err != nil {
			return err
		}
		matrices = append(matrices, newMatrix(pool, response))
	}
	if err := writeMatrices(s.Out, f.output.format, matrices); err != nil {
		return err
	}
	for _, m := range matrices {
		if !m.allProven() {
			return exitError
		}
	}
	return nil
}

func proofsOf(ctx context.Context, c *client, f verifyFlags, pool string) (*provisionrv1.ListProofsResponse, error) {
	if f.cached {
		return c.Pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: pool})
	}
	return c.Pools.VerifyPool(ctx, &provisionrv1.VerifyPoolRequest{Pool: pool, Timeout: durationpb.New(f.timeout)})
}

func newMatrix(pool string, r *provisionrv1.ListProofsResponse) matrix {
	m := matrix{pool: pool, machines: sortedMachines(r.Machines), proofs: map[string]map[string][]*provisionrv1.Proof{}}
	for _, p := range r.Proofs {
		if m.proofs[p.Machine] == nil {
			m.proofs[p.Machine] = map[string][]*provisionrv1.Proof{}
		}
		m.proofs[p.Machine][p.Assumption] = append(m.proofs[p.Machine][p.Assumption], p)
		if !slices.Contains(m.assumptions, p.Assumption) {
			m.assumptions = append(m.assumptions, p.Assumption)
		}
	}
	// Sort in the order of spec.Assumptions. Those that only a newer agent has come last.
	place := func(a string) int {
		if i := slices.Index(spec.Assumptions(), a); i >= 0 {
			return i
		}
		return len(spec.Assumptions())
	}
	slices.SortFunc(m.assumptions, func(a, b string) int { return cmp.Or(cmp.Compare(place(a), place(b)), cmp.Compare(a, b)) })
	return m
}

// outcome returns the worst result of any observer, or unspecified if there is none.
func (m matrix) outcome(machine, assumption string) provisionrv1.ProofState {
	rank := func(p *provisionrv1.Proof) int {
		return slices.Index([]provisionrv1.ProofState{
			provisionrv1.ProofState_PROOF_STATE_PROVEN, provisionrv1.ProofState_PROOF_STATE_UNPROVABLE, provisionrv1.ProofState_PROOF_STATE_FAILED,
		}, p.State)
	}
	proofs := m.proofs[machine][assumption]
	if len(proofs) == 0 {
		return provisionrv1.ProofState_PROOF_STATE_UNSPECIFIED
	}
	return slices.MaxFunc(proofs, func(a, b *provisionrv1.Proof) int { return cmp.Compare(rank(a), rank(b)) }).State
}

// allProven reports whether every machine has every proof and none failed.
func (m matrix) allProven() bool {
	for _, machine := range m.machines {
		id := machine.GetMetadata().GetName()
		if len(m.proofs[id]) == 0 {
			return false
		}
		for _, a := range m.assumptions {
			if s := m.outcome(id, a); s == provisionrv1.ProofState_PROOF_STATE_FAILED || s == provisionrv1.ProofState_PROOF_STATE_UNSPECIFIED {
				return false
			}
		}
	}
	return true
}

// slotOf returns the slot of a machine id, or the id.
func (m matrix) slotOf(id string) string {
	for _, machine := range m.machines {
		if machine.GetMetadata().GetName() == id {
			return machineName(machine)
		}
	}
	return id
}

func writeMatrices(w io.Writer, format string, matrices []matrix) error {
	switch format {
	case "json":
		return writeProofsJSON(w, matrices)
	case "junit":
		return writeJUnit(w, matrices)
	}
	for i, m := range matrices {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := m.write(w); err != nil {
			return err
		}
	}
	return nil
}

func proofCell(s provisionrv1.ProofState) cell {
	switch s {
	case provisionrv1.ProofState_PROOF_STATE_PROVEN:
		return cell{"ok", green}
	case provisionrv1.ProofState_PROOF_STATE_FAILED:
		return cell{"FAIL", red}
	case provisionrv1.ProofState_PROOF_STATE_UNPROVABLE:
		return cell{"n/a", yellow}
	}
	return cell{"-", red}
}

const (
	// widestMatrix is the largest number of machines shown as columns. Larger pools get one row per machine.
	widestMatrix = 10
	// matrixWidth is the line width if the output is not a terminal.
	matrixWidth = 120
)

func (m matrix) write(w io.Writer) error {
	width := matrixWidth
	if columns, _, ok := terminalSize(w); ok {
		width = columns
	}
	for i, t := range m.tables(width) {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := t.write(w, colours(w)); err != nil {
			return err
		}
	}
	m.writeDetails(w)
	return nil
}

// tables splits the matrix by columns into tables that fit the width. Each has all rows and at least one column.
func (m matrix) tables(width int) []*table {
	var machines, ids []string
	for _, machine := range m.machines {
		machines, ids = append(machines, machineName(machine)), append(ids, machine.GetMetadata().GetName())
	}
	rows, columns := m.assumptions, machines
	at := func(row, column int) cell { return proofCell(m.outcome(ids[column], m.assumptions[row])) }
	if len(machines) > widestMatrix {
		rows, columns = machines, m.assumptions
		at = func(row, column int) cell { return proofCell(m.outcome(ids[row], m.assumptions[column])) }
	}
	title := strings.ToUpper(m.pool)
	first := utf8.RuneCountInString(title)
	for _, r := range rows {
		first = max(first, utf8.RuneCountInString(r))
	}
	var out []*table
	for from := 0; from < len(columns) || len(out) == 0; {
		to, used := from, first
		for to < len(columns) && (to == from || used+columnWidth(columns[to]) <= width) {
			used += columnWidth(columns[to])
			to++
		}
		t := &table{header: append([]string{title}, columns[from:to]...)}
		for r, name := range rows {
			row := []any{name}
			for c := from; c < to; c++ {
				row = append(row, at(r, c))
			}
			t.add(row...)
		}
		out, from = append(out, t), to
	}
	return out
}

// columnWidth includes the gap before the column. FAIL is the longest outcome.
func columnWidth(header string) int { return 3 + max(utf8.RuneCountInString(header), len("FAIL")) }

// writeDetails prints the reasons for failed and unprovable proofs, and the totals.
func (m matrix) writeDetails(w io.Writer) {
	counts := map[provisionrv1.ProofState]int{}
	reasons := map[string][]string{}
	var order []string
	for _, a := range m.assumptions {
		for _, machine := range m.machines {
			id := machine.GetMetadata().GetName()
			counts[m.outcome(id, a)]++
			for _, p := range m.proofs[id][a] {
				switch p.State {
				case provisionrv1.ProofState_PROOF_STATE_FAILED:
					m.writeFailure(w, p)
				case provisionrv1.ProofState_PROOF_STATE_UNPROVABLE:
					reason := a + ": " + clean(p.Found)
					if !slices.Contains(order, reason) {
						order = append(order, reason)
					}
					if name := m.slotOf(id); !slices.Contains(reasons[reason], name) {
						reasons[reason] = append(reasons[reason], name)
					}
				}
			}
		}
	}
	for _, reason := range order {
		fmt.Fprintf(w, "n/a %s (%s)\n", reason, strings.Join(reasons[reason], ", "))
	}
	for _, machine := range m.machines {
		if len(m.proofs[machine.GetMetadata().GetName()]) == 0 {
			fmt.Fprintf(w, "%s has no proofs: it is %s\n", machineName(machine), enumText(machine.GetStatus().GetPhase()))
		}
	}
	fmt.Fprintf(w, "pool %s: %d proven, %d failed, %d not provable, %d missing\n", m.pool,
		counts[provisionrv1.ProofState_PROOF_STATE_PROVEN], counts[provisionrv1.ProofState_PROOF_STATE_FAILED],
		counts[provisionrv1.ProofState_PROOF_STATE_UNPROVABLE], counts[provisionrv1.ProofState_PROOF_STATE_UNSPECIFIED])
}

func (m matrix) writeFailure(w io.Writer, p *provisionrv1.Proof) {
	fmt.Fprintln(w, red.paint(fmt.Sprintf("FAIL %s %s", m.slotOf(p.Machine), p.Assumption), colours(w)))
	for _, line := range [][2]string{{"expected", p.Expected}, {"found", p.Found}, {"by", m.slotOf(p.Observer)}, {"remedy", p.Remedy}} {
		if line[1] != "" {
			fmt.Fprintf(w, "     %-9s %s\n", line[0]+":", clean(line[1]))
		}
	}
}

func writeProofsJSON(w io.Writer, matrices []matrix) error {
	response := &provisionrv1.ListProofsResponse{}
	for _, m := range matrices {
		response.Machines = append(response.Machines, m.machines...)
		for _, machine := range m.machines {
			for _, a := range m.assumptions {
				response.Proofs = append(response.Proofs, m.proofs[machine.GetMetadata().GetName()][a]...)
			}
		}
	}
	return writeJSON(w, response)
}
