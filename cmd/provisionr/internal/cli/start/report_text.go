package start

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/text"
)

// These keep a report within 50 lines.
const (
	maxConcerns, maxChanges, maxPools = 5, 5, 12
	// logWidth is the width of a screen that is not a terminal.
	logWidth = 160
)

type screen struct {
	io.Writer
	full, colour bool
	width        int
}

func (r report) write(w io.Writer, full bool) {
	s := screen{Writer: w, full: full, colour: render.Colours(w), width: logWidth}
	if width, _, ok := render.TerminalSize(w); full {
		s.width = math.MaxInt
	} else if ok {
		s.width = width
	}
	var ready, size uint32
	for _, p := range r.Pools {
		ready, size = ready+p.Ready, size+p.Size
	}
	fmt.Fprintf(s, "Cluster %s: %d of %s ready in %s\n", r.Cluster, ready, text.Count(int(size), "machine"), text.Count(len(r.Pools), "pool"))
	s.concerns(r.Concerns)
	s.list("Changing", r.Changing)
	s.list("Deleted automatically", r.Deleted)
	s.pools(r.Pools, r.partial)
}

// section prints a title, and as many of n entries as may be shown.
func (s screen) section(title string, n, most int, show func(n int)) {
	render.Details{Out: s.Writer}.Title(title)
	if s.full || n <= most {
		show(n)
		return
	}
	show(most)
	fmt.Fprintf(s, "  and %d more, which --full shows\n", n-most)
}

// fit cuts a text to the columns that are left of a line.
func (s screen) fit(text string, used int) string {
	return render.Short(render.Clean(text), max(s.width-used, 40))
}

func (i item) age() string {
	if i.Since.IsZero() {
		return ""
	}
	return " (" + render.Age(timestamppb.New(i.Since)) + ")"
}

func (s screen) concerns(items []item) {
	if len(items) == 0 {
		fmt.Fprintf(s, "\n%s\n", render.Green.Paint("Nothing needs a person.", s.colour))
		return
	}
	s.section("Needs a person", len(items), maxConcerns, func(n int) {
		for _, i := range items[:n] {
			style := render.Red
			if slices.Contains([]string{"warning", "slow", "waiting", "paused"}, i.State) {
				style = render.Yellow
			}
			fmt.Fprintf(s, "  %s%s\n", style.Paint(render.Clean(i.Title), s.colour), i.age())
			for _, line := range [][2]string{{"why: ", i.Detail}, {"next:", i.Next}} {
				if line[1] != "" {
					fmt.Fprintf(s, "    %s %s\n", line[0], s.fit(line[1], 10))
				}
			}
			fmt.Fprintf(s, "    run:  %s\n", render.Clean(i.Command)) // A command is of use only whole.
		}
	})
}

func (s screen) list(title string, items []item) {
	if len(items) == 0 {
		return
	}
	s.section(title, len(items), maxChanges, func(n int) {
		for _, i := range items[:n] {
			fmt.Fprintf(s, "  %s\n", s.fit(i.Title+i.age()+": "+cmp.Or(i.Detail, i.State), 2))
		}
	})
}

func (s screen) pools(pools []poolLine, partial bool) {
	if len(pools) == 0 && partial {
		fmt.Fprintln(s, "\nThere is no pool that you may see. `provisionr whoami` shows your grants.")
		return
	}
	if len(pools) == 0 {
		fmt.Fprintln(s, "\nThere are no pools yet. `provisionr init` writes a manifest for one.")
		return
	}
	if len(pools) > maxPools {
		order := []string{"degraded", "deleting", "progressing", "ready"}
		pools = slices.Clone(pools)
		slices.SortStableFunc(pools, func(a, b poolLine) int { return slices.Index(order, a.State) - slices.Index(order, b.State) })
	}
	s.section("Pools", len(pools), maxPools, func(n int) {
		const otherColumns = 46
		longest := len(slices.MaxFunc(pools[:n], func(a, b poolLine) int { return len(a.Name) - len(b.Name) }).Name)
		t := render.Table{Header: []string{"NAME", "STATE", "READY", "UP TO DATE", "MESSAGE"}}
		for _, p := range pools[:n] {
			t.Add(p.Name, render.PoolCell(p.State), fmt.Sprintf("%d/%d", p.Ready, p.Size), render.Decimal(p.UpToDate), s.fit(p.Message, longest+otherColumns))
		}
		for _, line := range t.Lines(s.colour) {
			fmt.Fprintln(s, "  "+line)
		}
	})
	backedUp := slices.DeleteFunc(slices.Clone(pools), func(p poolLine) bool { return p.Backups == "" })
	if len(backedUp) == 0 {
		return
	}
	s.section("Backups", len(backedUp), maxPools, func(n int) {
		for _, p := range backedUp[:n] {
			fmt.Fprintf(s, "  %s: %s\n", p.Name, p.Backups)
		}
	})
}
