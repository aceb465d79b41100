package query

import (
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/errs"
)

// Limits of one selector.
const (
	maxSelector = 4096
	maxTerms    = 32
)

// Selector filters messages by conditions that must all be true. The zero value selects everything.
type Selector struct{ terms []term }

// term requires that a field has one of the values or, without values, that it is set.
type term struct {
	field   field
	values  []string
	negated bool
}

// NewSelector parses a label selector and a field selector for messages of one type. Each is a comma-separated list of
// KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY and !KEY, as in Kubernetes. Either may be empty.
func NewSelector(m protoreflect.MessageDescriptor, labels, fields string) (Selector, error) {
	byLabel, err := parseTerms(m, metadataPath(m)+".labels.", labels)
	if err != nil {
		return Selector{}, errs.New(errs.Invalid, "cannot use the label selector: %w", err).WithHint("%s", errs.HintOf(err))
	}
	byField, err := parseTerms(m, "", fields)
	if err != nil {
		return Selector{}, errs.New(errs.Invalid, "cannot use the field selector: %w", err).WithHint("%s", errs.HintOf(err))
	}
	return Selector{slices.Concat(byLabel, byField)}, nil
}

// metadataPath returns the path of the field that contains the name and labels in messages of type m.
func metadataPath(m protoreflect.MessageDescriptor) string {
	if m.Name() == "WorkflowInfo" {
		return "workflow.metadata"
	}
	return "metadata"
}

// termSyntax matches one term of a selector. Its groups are: (1) a leading "!", (2) the key, (3) "=", "==" or "!=" with (4) a value,
// (5) "in" or "notin" with (6) a list of values, and (7) the comma before the next term.
var termSyntax = regexp.MustCompile(`^\s*(!?)\s*([\w./-]+)(?:\s*(==?|!=)([^,=()]*)|\s+(in|notin)\s*\(([^()]+)\))?\s*(,|$)`)

func parseTerms(m protoreflect.MessageDescriptor, prefix, text string) ([]term, error) {
	if len(text) > maxSelector {
		return nil, errs.New(errs.Invalid, "it is longer than %d bytes", maxSelector)
	}
	var terms []term
	for more := text != ""; more; {
		if len(terms) == maxTerms {
			return nil, errs.New(errs.Invalid, "it has more than %d conditions", maxTerms)
		}
		match := termSyntax.FindStringSubmatch(text)
		negatedComparison := match != nil && match[1] != "" && match[3]+match[5] != "" // As in "!env=prod".
		if match == nil || negatedComparison {
			return nil, errs.New(errs.Invalid, "%q is not a condition", text).
				WithHint("write KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY or !KEY, separated by commas")
		}
		key := match[2]
		operator := match[1] + match[3] + match[5] // At most one of these groups is not empty.
		values := match[4] + match[6]
		t, err := newTerm(m, prefix+key, operator, values)
		if err != nil {
			return nil, err
		}
		terms = append(terms, t)
		text = text[len(match[0]):]
		more = match[7] == ","
	}
	return terms, nil
}

func newTerm(m protoreflect.MessageDescriptor, path, operator, values string) (term, error) {
	f, err := resolve(m, path)
	t := term{field: f, negated: operator == "!" || operator == "!=" || operator == "notin"}
	if err != nil || operator == "" || operator == "!" {
		return t, err
	}
	for text := range strings.SplitSeq(values, ",") {
		value, err := f.parse(strings.TrimSpace(text))
		if err != nil {
			return t, err
		}
		t.values = append(t.values, value)
	}
	return t, nil
}

// Matches reports whether a message of the selector's type is selected. A repeated field matches a value if any of its items does.
func (s Selector) Matches(m proto.Message) bool {
	for _, t := range s.terms {
		found := false
		t.field.visit(m.ProtoReflect(), func(v protoreflect.Value, set bool) {
			if t.values != nil {
				set = slices.Contains(t.values, sortKey(v.Interface()))
			}
			found = found || set
		})
		if found == t.negated {
			return false
		}
	}
	return true
}
