package workflow

import (
	"fmt"
	"slices"
	"strings"
)

// warnOfOptions warns of a value that the program will take for an option, although the author wrote an operand: a word that
// begins with a parameter or an output, renders with a leading dash, and follows no --.
func (p *planner) warnOfOptions(templates, words []string) {
	for i := 1; i < len(templates) && !slices.Contains(templates[:i], "--"); i++ {
		isValue := strings.HasPrefix(templates[i], "{{") && (strings.Contains(templates[i], ".Params") || usesOutput.MatchString(templates[i]))
		// In {{ if .Params.force }}--force{{ end }}, the dash is the author's.
		meant := strings.Contains(templates[i], "}}-") || strings.Contains(templates[i], `"-`)
		if isValue && !meant && strings.HasPrefix(words[i], "-") {
			p.warn(fmt.Sprintf("%s begins with a dash, so %s may take it for an option; put the word -- before it", templates[i], templates[0]))
		}
	}
}
