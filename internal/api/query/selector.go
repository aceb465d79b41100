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

// Selector is a set of conditions that must all hold. The zero value selects everything.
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

// metadataPath returns where the items of a list have their name and labels.
func metadataPath(m protoreflect.MessageDescriptor) string {
	if m.Name() == "WorkflowInfo" {
		return "workflow.metadata"
	}
	return "metadata"
}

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
		if match == nil || match[1] != "" && match[3]+match[5] != "" {
			return nil, errs.New(errs.Invalid, "%q is not a condition", text).
				WithHint("write KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY or !KEY, separated by commas")
		}
		key, operator, values := match[2], match[1]+match[3]+match[5], match[4]+match[6]
		t, err := newTerm(m, prefix+key, operator, values)
		if err != nil {
			return nil, err
		}
		terms, text, more = append(terms, t), text[len(match[0]):], match[7] == ","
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

// Matches reports whether a message of the selector's type is selected. A list has a value if any of its items has it.
func (s Selector) Matches(m proto.Message) bool {
	for _, t := range s.terms {
		found := false
		t.field.visit(m.ProtoReflect(), func(v protoreflect.Value, set bool) {
			if t.values != nil {
				set = slices.Contains(t.values, encode(v.Interface()))
			}
			found = found || set
		})
		if found == t.negated {
			return false
		}
	}
	return true
}
