package visible

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/workflow"
)

var (
	// mention matches a reference to a pool or workflow in an error message, such as `pool web` or `workflow "deploy"`.
	mention = regexp.MustCompile(`\b([Pp]ool|[Ww]orkflow) ("[-a-z0-9]+"|[-a-z0-9]+)`)
	word    = regexp.MustCompile(`[-a-z0-9]+`)
)

func splitMention(text string) (kind, name string) {
	kind, name, _ = strings.Cut(text, " ")
	return strings.ToLower(kind), strings.Trim(name, `"`)
}

// mustHide reports whether a mention refers to a pool or workflow that exists and that the caller may not see.
func (r callerView) mustHide(text string) bool {
	kind, name := splitMention(text)
	if kind == "pool" {
		return r.snapshot.Pool(name) != nil && !r.sees(name)
	}
	w := r.snapshot.Workflow(name)
	return w != nil && !workflow.Sees(r.snapshot, r.rights, w)
}

// Error redacts the names of pools and workflows that the caller may not see from an error: "pool payroll" becomes "another pool". This
// is needed because the state machine does not know who will read its errors, such as a conflict between two pools.
//
// Names that occur in the request are not redacted, because that would reveal that they exist.
func (f *Filter) Error(ctx context.Context, req any, err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		return err
	}
	r := newCallerView(ctx, f.read())
	if r.sees("") { // The caller has a cluster-wide role.
		return err
	}
	requestWords := sync.OnceValue(func() []string { return word.FindAllString(fmt.Sprint(req), -1) })
	var hidden []string
	hide := func(text string) string {
		kind, name := splitMention(text)
		if !r.mustHide(text) || slices.Contains(requestWords(), name) {
			return text
		}
		hidden = append(hidden, name)
		return "another " + kind
	}
	message, hint := mention.ReplaceAllStringFunc(err.Error(), hide), errs.HintOf(err)
	isHidden := func(name string) bool { return slices.Contains(hidden, name) }
	if mention.ReplaceAllStringFunc(hint, hide) != hint || slices.ContainsFunc(word.FindAllString(hint, -1), isHidden) {
		hint = "ask someone who has a role on the whole cluster"
	}
	if hidden == nil {
		return err
	}
	return &errs.Error{Kind: e.Kind, Message: message, Hint: hint}
}
