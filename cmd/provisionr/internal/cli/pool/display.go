package pool

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/findings"
)

// display shows a scene as it changes.
type display interface {
	update(scene)
	// note prints a message alongside the scene.
	note(string)
	// clear removes what the next update would draw over, so that other output can follow.
	clear()
	finish(scene)
	// pollTimeout is the longest time between two updates.
	pollTimeout() time.Duration
}

// lineDisplay is the display for logs and pipes. It prints a line when a machine's phase or a ready machine's message changes.
type lineDisplay struct {
	out    io.Writer
	phases map[string]provisionrv1.Phase
	// messages holds the last message printed for each ready machine.
	messages map[string]string
	noted    string
	waves    waves
}

func (d *lineDisplay) pollTimeout() time.Duration { return 3 * time.Second }

func (d *lineDisplay) update(now scene) {
	for _, m := range now.machines {
		id, phase, message := m.GetMetadata().GetName(), m.GetStatus().GetPhase(), render.OwnMessage(m)
		news := phase == provisionrv1.Phase_PHASE_READY && message != "" && d.messages[id] != message
		if d.phases[id] == phase && !news {
			continue
		}
		if news {
			if d.messages == nil {
				d.messages = map[string]string{}
			}
			d.messages[id] = message
		}
		d.phases[id], d.noted = phase, ""
		line := fmt.Sprintf("%s %s", findings.Name(m), render.EnumText(phase))
		if message != "" {
			line += ": " + render.Clean(message)
		}
		fmt.Fprintln(d.out, line)
	}
	for _, line := range d.waves.newLines(now) {
		fmt.Fprintln(d.out, render.Clean(line))
	}
}

func (d *lineDisplay) note(text string) {
	if text != d.noted {
		d.noted = text
		fmt.Fprintln(d.out, render.Clean(text))
	}
}

func (d *lineDisplay) clear() {}

func (d *lineDisplay) finish(now scene) { writeScene(d.out, now, false) }

// screenDisplay redraws a table in place on a terminal. It stays within the terminal's height, because lines that have scrolled
// off cannot be redrawn.
type screenDisplay struct {
	out           io.Writer
	width, height int
	colour        bool
	drawn         int
	begun         time.Time
}

func (d *screenDisplay) pollTimeout() time.Duration { return time.Second }

func (d *screenDisplay) note(text string) {
	fmt.Fprintf(d.out, "%s%s\n", render.EraseLines(d.drawn), render.Short(render.Clean(text), d.width-1))
	d.drawn = 1
}

func (d *screenDisplay) clear() {
	io.WriteString(d.out, render.EraseLines(d.drawn))
	d.drawn = 0
}

func (d *screenDisplay) finish(now scene) {
	d.clear()
	writeScene(d.out, now, d.colour)
}

func (d *screenDisplay) update(now scene) {
	if d.begun.IsZero() {
		d.begun = time.Now()
	}
	t := render.Table{Header: []string{"MACHINE", "PHASE", "FOR", "ADDRESS", "MESSAGE"}}
	var ready, upToDate uint32
	hidden := 0
	for _, p := range now.pools {
		ready += findings.Ready(p.GetStatus())
		upToDate += findings.UpToDate(p.GetStatus())
	}
	most := max(d.height-5-len(now.rollouts), 3)
	for _, m := range now.machines {
		phase := m.GetStatus().GetPhase()
		if len(t.Rows) == most || len(now.machines) > most && phase == provisionrv1.Phase_PHASE_READY {
			hidden++
			continue
		}
		t.Add(findings.Name(m), render.PhaseCell(phase), render.Age(m.GetStatus().GetSince()), render.OrDash(m.GetStatus().GetAddress()),
			render.Short(render.MachineMessage(m), max(d.width-70, 12)))
	}
	lines := t.Lines(d.colour)
	if hidden > 0 {
		lines = append(lines, fmt.Sprintf("and %s", render.Counted(hidden, "more machine")))
	}
	for _, r := range now.rollouts {
		if waits := waitsFor(r); waits != "" {
			lines = append(lines, render.Short(render.Clean(waits), d.width-1))
		} else if i := slices.IndexFunc(r.GetMachines(), isAwaited); i >= 0 {
			lines = append(lines, render.Short(render.Clean(awaitedText(r.GetMachines()[i])), d.width-1))
		} else if r.GetState() == "progressing" {
			lines = append(lines, render.Short(render.Clean(fmt.Sprintf("generation %d of pool %s is on %d of %d machines: %s", r.GetGeneration(), r.GetPool(), r.GetDone(), r.GetSize(), r.GetReason())), d.width-1))
		}
	}
	lines = append(lines, fmt.Sprintf("%d of %d ready, %d up to date, %s", ready, len(now.machines), upToDate, time.Since(d.begun).Truncate(time.Second)))
	fmt.Fprintf(d.out, "%s%s\n", render.EraseLines(d.drawn), strings.Join(lines, "\n"))
	d.drawn = len(lines)
}

// writeScene ends a wait with the table of machines and a line for each pool.
func writeScene(w io.Writer, now scene, colour bool) {
	v := object.MachineView()
	t := render.Table{Header: v.Header[:v.Wide]}
	for _, m := range now.machines {
		t.Add(v.Row(proto.Message(m))[:v.Wide]...)
	}
	if len(t.Rows) > 0 {
		fmt.Fprintln(w, strings.Join(t.Lines(colour), "\n"))
	}
	for _, p := range now.pools {
		s := p.GetStatus()
		line := fmt.Sprintf("pool %s is %s: %s", p.GetMetadata().GetName(), render.OrDash(s.GetState()), findings.Figures(p))
		if s.GetState() != "ready" && s.GetMessage() != "" {
			line += ": " + render.Clean(s.GetMessage())
		}
		fmt.Fprintln(w, line)
	}
}
