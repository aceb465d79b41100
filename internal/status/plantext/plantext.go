// Package plantext words a plan for people. The command line and the console only colour and place its lines. It is pure.
package plantext

import (
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Tone is how a line stands out.
type Tone string

// The tones, named like the console's CSS classes.
const (
	Plain Tone = ""
	Good  Tone = "good"
	Warn  Tone = "warn"
	Bad   Tone = "bad"
)

// Line is one indented line, without characters that would control a terminal.
type Line struct {
	Tone Tone
	Text string
}

// Plan is a plan in the order in which it is read.
type Plan struct {
	// Body says of each object what was changed, and then what will happen. Empty lines separate its paragraphs.
	Body   []Line
	Losses []Line
	// Summary counts the objects and machines.
	Summary string
}

// Lines returns all lines of the plan.
func (p Plan) Lines() []Line { return paragraphs(p.Body, p.Losses, []Line{{Text: p.Summary}}) }

// Writer words plans. The zero value is brief: it shortens long differences, sums up a new pool, and folds equal machines. No Writer
// leaves out a loss or an error.
type Writer struct {
	// Whole shows every field in full, Details adds what providers use and other background, and Unfolded gives each machine its own line.
	Whole, Details, Unfolded bool
}

// Plan words the changes of one request.
func (w Writer) Plan(changes []*provisionrv1.Change) Plan {
	var unchanged, changed [][]Line
	for _, c := range changes {
		heading, happens := []Line{headingOf(c)}, w.happens(c)
		switch edits := w.edits(c); {
		case len(edits) > 0:
			changed = append(changed, append(heading, edits...), happens)
		case acts(c):
			changed = append(changed, append(heading, happens...))
		case len(happens) > 0:
			unchanged = append(unchanged, append(heading, happens...))
		}
	}
	several := count(changes, func(c *provisionrv1.Change) bool { return acts(c) || len(c.GetLosses()) > 0 }) > 1 || len(unchanged) > 0
	// Unchanged objects come first, so that the changes stay on the screen.
	return Plan{Body: paragraphs(append(unchanged, changed...)...), Losses: w.losses(changes, several), Summary: summary(changes)}
}

// paragraphs puts an empty line between those that are not empty.
func paragraphs(all ...[]Line) (lines []Line) {
	for _, paragraph := range all {
		if len(lines) > 0 && len(paragraph) > 0 {
			lines = append(lines, Line{})
		}
		lines = append(lines, paragraph...)
	}
	return lines
}

// happens says what a change will do, apart from its losses.
func (w Writer) happens(c *provisionrv1.Change) []Line {
	overview := c.GetOverview()
	skipped := slices.Concat(overview.GetBackups(), overview.GetInterruptions()) // They have places of their own.
	if !w.Details {
		skipped = append(skipped, overview.GetDetails()...)
	}
	shown := func(sentences []string) []string {
		return slices.DeleteFunc(slices.Clone(sentences), func(s string) bool { return slices.Contains(skipped, s) })
	}
	interruptions := w.sentences(Warn, "  ", overview.GetInterruptions())
	if len(interruptions) == 0 {
		interruptions = w.labelled(Warn, "  interrupts: ", c.GetInterrupts())
	}
	// Without an overview, as from an older server or of an unchanged pool, only these lines tell the price or what has drifted.
	var provider []Line
	if w.Details || overview == nil {
		provider = w.labelled(Plain, "  provider: ", c.GetProvider())
	}
	return slices.Concat(
		w.sentences(Plain, "  ", slices.Concat(w.machines(c), overview.GetOffers(), shown(c.GetMoves()), shown(c.GetEffects()), c.GetOutlook())),
		provider,
		interruptions,
		w.labelled(Warn, "  warning: ", shown(c.GetWarnings())),
		w.labelled(Bad, "  error: ", c.GetErrors()),
	)
}

// Losses returns what the changes remove or expose, for use apart from a plan. Each line names its object.
func (w Writer) Losses(changes []*provisionrv1.Change) []Line { return w.losses(changes, true) }

// machineGoes matches the loss of one or more machines.
var machineGoes = regexp.MustCompile(`[Mm]achines? .+ (is|are) (deleted, and|replaced because) `)

func (w Writer) losses(changes []*provisionrv1.Change, named bool) (lines []Line) {
	for _, c := range changes {
		var lost []Line
		if named {
			lost = w.labelled(Bad, "! "+nameOf(c)+": ", c.GetLosses())
		} else {
			lost = w.sentences(Bad, "! ", c.GetLosses())
		}
		// What the backups hold belongs under the last machine that goes.
		at := len(lost)
		for i, line := range lost {
			if machineGoes.MatchString(line.Text) {
				at = i + 1
			}
		}
		lines = append(lines, slices.Insert(lost, at, w.sentences(Warn, "  ", c.GetOverview().GetBackups())...)...)
	}
	return lines
}

// CountChanging counts the changes that do something.
func CountChanging(changes []*provisionrv1.Change) int { return count(changes, acts) }

// CountRefused counts the changes that have errors.
func CountRefused(changes []*provisionrv1.Change) int {
	return count(changes, func(c *provisionrv1.Change) bool { return len(c.GetErrors()) > 0 })
}

func count(changes []*provisionrv1.Change, counts func(*provisionrv1.Change) bool) (n int) {
	for _, c := range changes {
		if counts(c) {
			n++
		}
	}
	return n
}

func acts(c *provisionrv1.Change) bool { return c.GetAction() != "none" || len(c.GetMachines()) > 0 }

func nameOf(c *provisionrv1.Change) string { return strings.ToLower(c.GetKind()) + " " + c.GetName() }

func headingOf(c *provisionrv1.Change) Line {
	switch c.GetAction() {
	case "create":
		return Line{Good, "+ " + nameOf(c)}
	case "delete":
		return Line{Bad, "- " + nameOf(c)}
	case "none":
		return Line{Plain, "  " + nameOf(c) + " (unchanged)"}
	}
	return Line{Warn, "~ " + nameOf(c)}
}

// labelled returns a line for each text, after a label.
func (w Writer) labelled(tone Tone, label string, texts []string) (lines []Line) {
	if !w.Unfolded {
		texts = Fold(texts)
	}
	for _, s := range texts {
		lines = append(lines, Line{tone, label + oneLine.Replace(text.Plain(s))})
	}
	return lines
}

var oneLine = strings.NewReplacer("\n", " ", "\t", " ")

// A sentence gets a capital letter if it begins with an ordinary word. Names such as db-1, safety.protect and tcp keep their spelling.
var (
	ordinaryWord = regexp.MustCompile(`^[a-z]+ `)
	abbreviation = regexp.MustCompile(`^(tcp|udp|sctp|sshd?|vpn) `)
)

// sentences returns a line for each text, with a capital letter and a full stop.
func (w Writer) sentences(tone Tone, margin string, texts []string) []Line {
	lines := w.labelled(tone, "", texts)
	for i, line := range lines {
		s := line.Text
		if ordinaryWord.MatchString(s) && !abbreviation.MatchString(s) {
			s = strings.ToUpper(s[:1]) + s[1:]
		}
		lines[i].Text = margin + strings.TrimSuffix(s, ".") + "."
	}
	return lines
}
