package meaning

import (
	"cmp"
	"errors"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/schedule"
	"github.com/provisionr/provisionr/internal/manifest/shebang"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/fill"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Reader renders a workflow's templates with the semantics of one release. Release 0.2.0 mostly pasted values in as text, while the
// current release escapes them for their context. The methods render a template both ways, and pick the result with [choose]. A
// template that could not have worked in 0.2.0 always gets the current semantics.
type Reader struct {
	Release Release
	Budget  *tmpl.Budget
	Data    tmpl.Run
	Output  tmpl.Outputs
}

// renderOld renders a template as 0.2.0 did. ok is false if the old semantics do not apply to it.
func (r Reader) renderOld(template string) (out string, ok bool) {
	if r.Release == Current || tmpl.Marked(template) {
		return "", false
	}
	out, err := r.Budget.OldText(template, r.Data, r.Output)
	return out, err == nil || errors.Is(err, tmpl.ErrBudget) // The caller renders again, and reports the exhausted budget then.
}

// Text renders a template whose values need no escaping.
func (r Reader) Text(template string) (string, error) {
	if !strings.Contains(template, "quote") {
		r.Release = Current // In plain text, the releases differ only in the function quote.
	}
	old, ok := r.renderOld(template)
	current, err := r.Budget.Text(template, r.Data, r.Output)
	if !ok || err != nil {
		return current, err
	}
	return choose(r.Release, old, current)
}

// Condition evaluates a step's "if" template. known is false if the rendered text is not a recognized word for true or false (see
// [text.Truth]), or if value differs from the current release's reading of it.
func (r Reader) Condition(template string) (value, known bool, err error) {
	out, err := r.Text(cmp.Or(template, "true"))
	if err != nil {
		return false, true, err
	}
	current, known := text.Truth(out)
	// Release 0.2.0 treated every text as true except "", "false" and "0".
	value, err = choose(r.Release, !slices.Contains([]string{"", "false", "0"}, strings.TrimSpace(out)), current)
	return value, known && value == current, err
}

// URL renders the URL of a call.
func (r Reader) URL(template string) (string, error) {
	old, ok := r.withEscapedValues().renderOld(template)
	pieces, err := r.Budget.Pieces(template, r.Data, r.Output)
	if err != nil {
		return "", err
	}
	current, err := fill.URL(pieces)
	parsed, parseErr := url.Parse(old)
	if !ok || parseErr != nil {
		return current, err
	}
	// With printf, a slash that seems to come from a value may be part of the author's format string.
	otherHost := errors.Is(err, fill.ErrHost) && !strings.Contains(template, "print")
	climbsPath := err != nil && slices.Contains(strings.Split(parsed.EscapedPath(), "/"), "..")
	// A value must not change the host or climb the path with "..", even with the old semantics.
	if otherHost || climbsPath {
		return "", Refusal(err.Error() + "; if that is meant, write `| asIs` after the value")
	}
	return choose(r.Release, old, current)
}

// withEscapedValues returns a reader whose values are escaped before the template sees them, as they were in the URLs of 0.2.0.
func (r Reader) withEscapedValues() Reader {
	escape := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
	r.Data.Params = maps.Clone(r.Data.Params)
	for name, value := range r.Data.Params {
		if s, ok := value.(string); ok {
			r.Data.Params[name] = escape(s)
		}
	}
	output := r.Output
	r.Output = func(reference string) (string, error) {
		value, err := output(reference)
		return escape(value), err
	}
	return r
}

// Body renders the body of a call, for its content type.
func (r Reader) Body(c *provisionrv1.HttpCall) (string, error) {
	old, ok := r.renderOld(c.GetBody())
	pieces, err := r.Budget.Pieces(c.GetBody(), r.Data, r.Output)
	if err != nil {
		return "", err
	}
	current, err := fill.Body(pieces, contentType(c))
	switch {
	case !ok:
		return current, err
	// Even with the old semantics, a pasted value must not change which fields the body has, unless the value is the whole body.
	case r.Release == Old && !fill.OneValue(pieces) && (err != nil || !sameFields(old, current, contentType(c))):
		return "", errStructure
	}
	return choose(r.Release, old, current)
}

// contentType returns the header that is sent: of names that differ only in case, the last.
func contentType(c *provisionrv1.HttpCall) (value string) {
	for _, name := range slices.Sorted(maps.Keys(c.GetHeaders())) {
		if strings.EqualFold(name, "Content-Type") {
			value = c.GetHeaders()[name]
		}
	}
	return value
}

// Manifest renders the manifest of an apply step.
func (r Reader) Manifest(template string) (string, error) {
	old, ok := r.renderOld(template)
	pieces, err := r.Budget.ManifestPieces(template, r.Data, r.Output)
	if err != nil {
		return "", err
	}
	current, err := fill.Manifest(pieces)
	if !ok {
		return current, err
	}
	was, is := readYAML(old), readYAML(current)
	if err != nil { // A value alone on a line is invalid as a YAML scalar, but harmless if it is empty.
		is = readYAML(fill.WithoutEmptyValues(pieces))
	}
	switch {
	// Both releases produce the same YAML, so there is nothing to choose.
	case err == nil && was.valid && slices.Equal(was.nodes, is.nodes), old == current:
		return current, err
	// Even with the old semantics, a pasted value must not add to the manifest's structure.
	case r.Release == Old && !was.within(is):
		return "", errStructure
	}
	return choose(r.Release, old, current)
}

var (
	anyShell   = regexp.MustCompile(`^\s*#!.*\b(a|ba|da|k|z)?sh\b`)
	plainShell = regexp.MustCompile(`^\s*#! ?(/usr)?/bin/(env )?sh( -e)?\n`)
)

// Script returns the command that runs a script. Release 0.2.0 ignored the #! line and always used /bin/sh. Only shell scripts could
// work that way, so other interpreters are always honoured.
func (r Release) Script(script string) ([]string, error) {
	fault := shebang.Check(script)
	needsOtherShell := anyShell.MatchString(script) && !plainShell.MatchString(script)
	differs := fault != nil || needsOtherShell
	// The #! line is ignored only with the old semantics, and only if honouring it would change how the script runs.
	ignoresLine, err := choose(r, differs, false)
	if ignoresLine {
		return []string{"/bin/sh", "-ec", script}, nil
	}
	return shebang.Command(script), cmp.Or(err, fault)
}

// Schedule contains the possible interpretations of a cron schedule: two if the release is unknown and the releases disagree, and
// otherwise one.
type Schedule []schedule.Schedule

// Schedule reads the schedule of a trigger.
func (r Release) Schedule(t *provisionrv1.WorkflowTrigger) (Schedule, error) {
	s, err := schedule.Parse(t.GetSchedule(), t.GetTimezone())
	if r == Current {
		return Schedule{s}, err
	}
	old := s.WithOldDays(t.GetSchedule())
	if r == Old || old == s {
		return Schedule{old}, err
	}
	return Schedule{old, s}, err
}

// Next returns the earliest time after the given one in any interpretation, or zero.
func (s Schedule) Next(after time.Time) (next time.Time) {
	for _, one := range s {
		next = times.Earliest(next, one.Next(after))
	}
	return next
}

// Disputed reports whether a time returned by Next is scheduled in only one of two interpretations.
func (s Schedule) Disputed(at time.Time) bool {
	before := at.Add(-time.Second)
	return len(s) > 1 && !s[0].Next(before).Equal(s[1].Next(before))
}
