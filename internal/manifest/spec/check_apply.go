package spec

import (
	"errors"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/compose"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/fill"
)

// locatedPerOperation is how many bytes are searched for a problem's line in the time that parsing one takes.
const locatedPerOperation = 16

// manifest checks the manifest of an apply step, as far as that does not depend on the values of a run.
func (f *flow) manifest(path, text string) {
	f.keepSecrets(path, text)
	complain := func(line, column int, hint, message string) {
		if place, ok := f.places[path]; ok && place.firstLine != place.value.line {
			f.complainAt(position{place.value.file, place.firstLine + line - 1, f.indent(path) + max(column, 1)}, path, hint, "%s", message)
		} else {
			f.complain(path, hint, "line %d: %s", line, message)
		}
	}
	pieces, err := f.left.templates.CheckManifest(text, f.data, f.output)
	if fault, ok := errors.AsType[*tmpl.Error](err); ok && !f.overBudget(path) {
		complain(fault.Line, fault.Column, templateHint, fault.Message)
	}
	outline, err := fill.NewOutline(pieces)
	if err != nil || tmpl.Marked(text) || !f.afford(path, len(outline.Text)) {
		return
	}
	docs, problems := documents([]Source{{Data: []byte(outline.Text)}}, compose.Inputs{}, f.left)
	ofText := len(problems)
	for _, d := range docs {
		s := d.object.GetPool().GetSpec()
		if s != nil && len(d.problems) == 0 && !strings.Contains(fmt.Sprint(s.Variables, s.StructuredVariables), outline.Mark) {
			checkTemplates(d, Name(d.object), s)
		}
		problems, f.left.found = append(problems, d.problems...), f.left.found-len(d.problems)
	}
	for i, p := range problems {
		if !f.afford(path, len(outline.Text)/locatedPerOperation) {
			return
		}
		line, certain := outline.Locate(text, p.Line, p.Column)
		// A limit that was reached stops all checks, so it must be reported.
		if i < ofText && !outline.Open || f.left.exceeded || certain && strings.HasPrefix(p.Path, "spec") {
			complain(line, p.Column, p.Hint, strings.TrimPrefix(p.Path+": "+p.Message, ": "))
		}
	}
}

// afford takes work on a rendered manifest from the budget of templates, because a short template can make a long one.
func (f *flow) afford(path string, operations int) bool {
	f.left.templates.Operations -= operations
	return !f.overBudget(path)
}
