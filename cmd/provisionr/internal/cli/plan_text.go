package cli

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/findings"
	"github.com/provisionr/provisionr/internal/linediff"
)

// planText prints plans for people. Whatever it leaves out it counts, and --full shows.
type planText struct{ full bool }

const fullHint = " (--full shows all)"

func (p *planText) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.full, "full", false, "do not shorten long lists and differences")
}

// extent bounds the fields of a change, the lines of a field's diff, and the characters of a line.
type extent struct{ fields, lines, width int }

// A new object only repeats its manifest. An update is what people review, so it is cut only where nobody would read on.
var (
	createExtent = extent{fields: 60, lines: 10, width: 120}
	updateExtent = extent{fields: 500, lines: 500, width: 2000}
)

// losses prints what the changes remove or expose.
func (p planText) losses(w io.Writer, changes []*provisionrv1.Change) {
	for _, c := range changes {
		p.list(w, red, fmt.Sprintf("! %s %s: ", strings.ToLower(c.Kind), c.Name), c.Losses)
	}
}

func (p planText) changes(w io.Writer, changes []*provisionrv1.Change) {
	p.losses(w, changes)
	counts := map[string]int{}
	for _, c := range changes {
		sign, style := signOf(c.Action)
		counts[c.Action]++
		if c.Action == "none" && len(c.Machines)+len(c.Outlook)+len(c.Provider)+len(c.Warnings) == 0 {
			continue
		}
		fmt.Fprintln(w, style.paint(fmt.Sprintf("%s %s %s: %s", sign, strings.ToLower(c.Kind), c.Name, c.Action), colours(w)))
		if c.Action == "create" {
			p.fields(w, c.Fields, createExtent)
		} else {
			p.fields(w, c.Fields, updateExtent)
		}
		p.list(w, plain, "  machine: ", c.Machines)
		p.list(w, plain, "  effect: ", c.Effects)
		p.list(w, yellow, "  interrupts: ", c.Interrupts)
		p.list(w, plain, "  outlook: ", c.Outlook)
		p.list(w, plain, "  provider: ", c.Provider)
		p.list(w, yellow, "  warning: ", c.Warnings)
		p.list(w, red, "  error: ", c.Errors)
	}
	if countChanging(changes) == 0 {
		fmt.Fprintf(w, "nothing to change: %s as in the manifest\n", counted(len(changes), "object"))
		return
	}
	fmt.Fprintf(w, "plan: %d to create, %d to change, %d as they are\n", counts["create"], len(changes)-counts["create"]-counts["none"], counts["none"])
}

func signOf(action string) (string, style) {
	switch action {
	case "create":
		return "+", green
	case "delete":
		return "-", red
	case "none":
		return " ", plain
	}
	return "~", yellow
}

func (p planText) list(w io.Writer, style style, prefix string, lines []string) {
	groups := []findings.Repeated{{Shown: lines}}
	if !p.full {
		groups = findings.Fold(lines)
	}
	on := colours(w)
	for _, g := range groups {
		for _, line := range g.Shown {
			fmt.Fprintln(w, style.paint(prefix+clean(line), on))
		}
		if len(g.Folded) > 0 {
			fmt.Fprintln(w, style.paint(prefix+g.More()+fullHint, on))
		}
	}
}

func (p planText) fields(w io.Writer, fields []*provisionrv1.FieldChange, most extent) {
	for i, f := range fields {
		if i == most.fields && !p.full {
			fmt.Fprintf(w, "    and %s%s\n", counted(len(fields)-i, "more field"), fullHint)
			return
		}
		path := linediff.Visible(f.Path)
		if f.Diff != "" {
			fmt.Fprintf(w, "    %s:\n", path)
			p.diff(w, f.Diff, most)
			continue
		}
		before, after := p.line(linediff.Value(f.Before), most), p.line(linediff.Value(f.After), most)
		switch {
		case before == "":
			fmt.Fprintf(w, "    %s: %s\n", path, after)
		case after == "":
			fmt.Fprintf(w, "    %s: %s -> (none)\n", path, before)
		default:
			fmt.Fprintf(w, "    %s: %s -> %s\n", path, before, after)
		}
	}
}

func (p planText) diff(w io.Writer, diff string, most extent) {
	on, lines := colours(w), linediff.Lines(diff)
	for i, line := range lines {
		if i == most.lines && !p.full {
			fmt.Fprintf(w, "      and %s%s\n", counted(len(lines)-i, "more line"), fullHint)
			return
		}
		style := plain
		switch {
		case strings.HasPrefix(line, "-"):
			style = red
		case strings.HasPrefix(line, "+"):
			style = green
		}
		fmt.Fprintln(w, style.paint("      "+p.line(line, most), on))
	}
}

func (p planText) line(s string, most extent) string {
	more := utf8.RuneCountInString(s) - most.width
	if more <= 0 || p.full {
		return s
	}
	return fmt.Sprintf("%s… and %s%s", string([]rune(s)[:most.width]), counted(more, "more character"), fullHint)
}
