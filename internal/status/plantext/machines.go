package plantext

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// machineAction describes an action in Change.machines, whose lines look like "create web-1". word is the first word of such a line,
// sentenceFormat is its wording in the plan's body, and summaryLabel follows the count in the plan's summary.
type machineAction struct{ word, sentenceFormat, summaryLabel string }

var machineActions = []machineAction{
	{"create", "creates %s", "to create"},
	{"converge", "updates %s in place", "to update in place"},
	{"replace", "replaces %s", "to replace"},
	{"delete", "deletes %s", "to delete"},
}

// machineSentences describes which machines a change creates, updates, replaces and deletes.
func (w Writer) machineSentences(c *provisionrv1.Change) (sentences []string) {
	for _, line := range w.labelled(Plain, "", c.GetMachines()) {
		word, names, _ := strings.Cut(line.Text, " ")
		clause := "will " + line.Text
		if i := slices.IndexFunc(machineActions, func(a machineAction) bool { return a.word == word }); i >= 0 {
			clause = fmt.Sprintf(machineActions[i].sentenceFormat, names)
		}
		if w.Unfolded || len(sentences) == 0 {
			sentences = append(sentences, "this "+clause)
		} else {
			sentences[0] += " and " + clause
		}
	}
	return sentences
}

// summary returns the last line of a plan.
func summary(changes []*provisionrv1.Change) string {
	if CountChanging(changes) == 0 {
		return fmt.Sprintf("nothing to change: %s as in the manifest", text.Count(len(changes), "object"))
	}
	line := "Plan: " + countObjects(changes) + "."
	if machines := countMachines(changes); machines != "" {
		line += " " + machines + "."
	}
	return line
}

func countObjects(changes []*provisionrv1.Change) string {
	type group struct{ kind, verb string }
	var order []group
	counts := map[group]int{}
	for _, c := range changes {
		if !hasEffect(c) {
			continue
		}
		g := group{strings.ToLower(c.GetKind()), "change"}
		if c.GetAction() == "create" || c.GetAction() == "delete" {
			g.verb = c.GetAction()
		}
		if counts[g]++; counts[g] == 1 {
			order = append(order, g)
		}
	}
	var parts []string
	for _, g := range order {
		parts = append(parts, text.Count(counts[g], g.kind)+" to "+g.verb)
	}
	return strings.Join(parts, ", ")
}

func countMachines(changes []*provisionrv1.Change) string {
	counts := map[string]int{}
	for _, c := range changes {
		for _, line := range c.GetMachines() {
			word, _, _ := strings.Cut(line, " ")
			counts[word]++
		}
	}
	var parts []string
	for _, a := range machineActions {
		switch n := counts[a.word]; {
		case n == 0:
		case len(parts) == 0:
			parts = append(parts, text.Count(n, "machine")+" "+a.summaryLabel)
		default:
			parts = append(parts, fmt.Sprint(n, " ", a.summaryLabel))
		}
	}
	return strings.Join(parts, ", ")
}
