package visible

import (
	"fmt"
	"regexp"
	"slices"
	"sync"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/workflow"
)

var (
	word = regexp.MustCompile(`[-a-zA-Z0-9]+`)
	// number is what the name of a slot or a run adds to the name of its pool or workflow.
	number = regexp.MustCompile(`-[0-9]+$`)
)

// nameHider returns a function that replaces the names of hidden pools and workflows, and of their slots and runs, with "(hidden)". It
// looks up every word of a text, so no wording can reveal a name. In return, it also hides an ordinary word that is such a name.
//
// The caller's own words are not replaced, since that would tell which of them are names. These are the words of the request, which may
// be nil, and of the pools and workflows that the caller sees.
func (r callerView) nameHider(req any) func(text string) string {
	ownWords := sync.OnceValue(func() []string { return word.FindAllString(fmt.Sprintln(req, r.visibleDefinitions()), -1) })
	hide := func(w string) string {
		for _, name := range []string{w, number.ReplaceAllString(w, "")} {
			if r.isHidden(name) && !slices.Contains(ownWords(), name) && !slices.Contains(ownWords(), w) {
				return "(hidden)"
			}
		}
		return w
	}
	return func(text string) string { return word.ReplaceAllStringFunc(text, hide) }
}

// isHidden reports whether a pool or workflow has this name, and the caller may not see it.
func (r callerView) isHidden(name string) bool {
	w := r.snapshot.Workflow(name)
	return r.hidesPool(name) || w != nil && !workflow.Sees(r.snapshot, r.rights, w)
}

func (r callerView) hidesPool(name string) bool { return r.snapshot.Pool(name) != nil && !r.sees(name) }

// visibleDefinitions returns the names and specs of the pools and workflows that the caller may see. The pool of a drill counts
// as part of the pool that it tests.
func (r callerView) visibleDefinitions() (all []any) {
	for p := range r.snapshot.Pools() {
		if name := p.GetMetadata().GetName(); r.sees(name) {
			all = append(all, name, p.GetSpec())
			if drill := spec.DrillPool(name); r.snapshot.IsDrill(drill) {
				all = append(all, drill)
			}
		}
	}
	for w := range r.snapshot.Workflows() {
		if workflow.Sees(r.snapshot, r.rights, w) {
			all = append(all, w.GetMetadata().GetName(), w.GetSpec())
		}
	}
	return all
}
