package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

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
		id, phase, message := m.GetMetadata().GetName(), m.GetStatus().GetPhase(), ownMessage(m)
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
		line := fmt.Sprintf("%s %s", findings.Name(m), enumText(phase))
		if message != "" {
			line += ": " + clean(message)
		}
		fmt.Fprintln(d.out, line)
	}
	for _, line := range d.waves.newLines(now) {
		fmt.Fprintln(d.out, clean(line))
	}
}

func (d *lineDisplay) note(text string) {
	if text != d.noted {
		d.noted = text
		fmt.Fprintln(d.out, clean(text))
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
	fmt.Fprintf(d.out, "%s%s\n", eraseLines(d.drawn), short(clean(text), d.width-1))
	d.drawn = 1
}

func (d *screenDisplay) clear() {
	io.WriteString(d.out, eraseLines(d.drawn))
	d.drawn = 0
}

func (d *screenDisplay) finish(now scene) {
	d.clear()
	writeScene(d.out, now, d.colour)
}

// eraseLines returns the escape sequence that erases the last n lines of a terminal.
func eraseLines(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("\x1b[%dA\r\x1b[J", n)
}

func (d *screenDisplay) update(now scene) {
	if d.begun.IsZero() {
		d.begun = time.Now()
	}
	t := table{header: []string{"MACHINE", "PHASE", "FOR", "ADDRESS", "MESSAGE"}}
	var ready, upToDate uint32
	hidden := 0
	for _, p := range now.pools {
		ready += findings.Ready(p.GetStatus())
		upToDate += findings.UpToDate(p.GetStatus())
	}
	most := max(d.height-5-len(now.rollouts), 3)
	for _, m := range now.machines {
		phase := m.GetStatus().GetPhase()
		if len(t.rows) == most || len(now.machines) > most && phase == provisionrv1.Phase_PHASE_READY {
			hidden++
			continue
		}
		t.add(findings.Name(m), phaseCell(phase), age(m.GetStatus().GetSince()), orDash(m.GetStatus().GetAddress()),
			short(machineMessage(m), max(d.width-70, 12)))
	}
	lines := t.lines(d.colour)
	if hidden > 0 {
		lines = append(lines, fmt.Sprintf("and %s", counted(hidden, "more machine")))
	}
	for _, r := range now.rollouts {
		if waits := waitsFor(r); waits != "" {
			lines = append(lines, short(clean(waits), d.width-1))
		} else if i := slices.IndexFunc(r.GetMachines(), isAwaited); i >= 0 {
			lines = append(lines, short(clean(awaitedText(r.GetMachines()[i])), d.width-1))
		} else if r.GetState() == "progressing" {
			lines = append(lines, short(clean(fmt.Sprintf("generation %d of pool %s is on %d of %d machines: %s", r.GetGeneration(), r.GetPool(), r.GetDone(), r.GetSize(), r.GetReason())), d.width-1))
		}
	}
	lines = append(lines, fmt.Sprintf("%d of %d ready, %d up to date, %s", ready, len(now.machines), upToDate, time.Since(d.begun).Truncate(time.Second)))
	fmt.Fprintf(d.out, "%s%s\n", eraseLines(d.drawn), strings.Join(lines, "\n"))
	d.drawn = len(lines)
}

// writeScene ends a wait with the table of machines and a line for each pool.
func writeScene(w io.Writer, now scene, colour bool) {
	v := machineView()
	t := table{header: v.header[:v.wide]}
	for _, m := range now.machines {
		t.add(v.row(proto.Message(m))[:v.wide]...)
	}
	if len(t.rows) > 0 {
		fmt.Fprintln(w, strings.Join(t.lines(colour), "\n"))
	}
	for _, p := range now.pools {
		s := p.GetStatus()
		line := fmt.Sprintf("pool %s is %s: %s", p.GetMetadata().GetName(), orDash(s.GetState()), findings.Figures(p))
		if s.GetState() != "ready" && s.GetMessage() != "" {
			line += ": " + clean(s.GetMessage())
		}
		fmt.Fprintln(w, line)
	}
}
