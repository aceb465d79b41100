package console

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/api/query"
	"github.com/provisionr/provisionr/internal/errs"
)

// A listing is a table of one kind of object, which the address selects, searches, sorts and pages.
type listing[T proto.Message] struct {
	// kind is the plural that `provisionr get` takes.
	kind string
	// fetch asks the API for what the selectors select, in the order of the first column.
	fetch        func(labels, fields string) ([]T, error)
	fieldExample string
	matches      func(query string, item T) bool
	// stateParameter is the name by which the address selects a result of state.
	stateParameter string
	state          func(T) string
	columns        []column[T]
}

// A column without compare cannot be sorted by.
type column[T any] struct {
	title   string
	compare func(a, b T) int
}

func columnBy[T any, K cmp.Ordered](title string, key func(T) K) column[T] {
	return column[T]{title, func(a, b T) int { return cmp.Compare(key(a), key(b)) }}
}

type listView[T any] struct {
	Query     string
	Selectors []selectorField
	// Kept are the parts of the address that the form has no field for.
	Kept map[string]string
	// Invalid is set if a selector has an error, and Filtered if anything narrows the list.
	Invalid, Filtered bool
	States            []stateFilter
	Headings          []heading
	Items             paged[T]
	// Create is offered when there is nothing to list.
	Create []link
}

type selectorField struct {
	Name, Label, Example, Value string
	Error                       error
}

// A stateFilter leads to the items in one state.
type stateFilter struct {
	State, URL string
	Count      int
	Current    bool
}

type heading struct {
	Title, URL string
	// Order is ascending or descending in the column that the table is sorted by.
	Order string
}

// fill gives a page the table that a request asks for. Its view has the name of the kind.
func (l listing[T]) fill(r *request, p *page) error {
	labels, fields, state := strings.TrimSpace(r.FormValue("labels")), strings.TrimSpace(r.FormValue("fields")), r.FormValue(l.stateParameter)
	v := &listView[T]{Query: r.FormValue("q"), Kept: map[string]string{l.stateParameter: state, "sort": r.FormValue("sort")}}
	v.Filtered, v.Create = labels+fields+state+v.Query != "", r.newPool()
	p.view, p.Data, p.Command = l.kind, v, selectingCommand(l.kind, labels, fields)

	// The API would name only the first error, and not in a way that tells the fields apart.
	var zero T
	_, errLabels := query.NewSelector(zero.ProtoReflect().Descriptor(), labels, "")
	_, errFields := query.NewSelector(zero.ProtoReflect().Descriptor(), "", fields)
	v.Selectors = []selectorField{
		{"labels", "Labels", "env=prod,tier in (web,db)", labels, errLabels}, {"fields", "Fields", l.fieldExample, fields, errFields},
	}
	if v.Invalid = errLabels != nil || errFields != nil; v.Invalid {
		p.status = http.StatusBadRequest
		return nil
	}

	items, err := l.fetch(labels, fields)
	if err != nil {
		return err
	}
	items = filter(items, func(item T) bool { return l.matches(v.Query, item) })
	v.States = l.stateFilters(r.URL, items, state)
	items = filter(items, func(item T) bool { return inState(l.state(item), state) })
	v.Headings, err = l.sort(r.URL, items, r.FormValue("sort"))
	v.Items, p.Refresh = paginate(r.URL, "page", items), onEvents("")
	return err
}

func selectingCommand(kind, labels, fields string) string {
	var flags []string
	if labels != "" {
		flags = append(flags, "--selector", labels)
	}
	if fields != "" {
		flags = append(flags, "--field-selector", fields)
	}
	return command("get "+kind, flags...)
}

func inState(state, wanted string) bool {
	return wanted == "" || wanted == state || wanted == notReady && state != "ready"
}

// stateFilters counts the items in each state. The current filter stays when its last item leaves, to explain the empty table.
func (l listing[T]) stateFilters(u *url.URL, items []T, current string) []stateFilter {
	counts := map[string]int{current: 0}
	for _, item := range items {
		counts[l.state(item)]++
	}
	delete(counts, "")
	delete(counts, notReady)
	to := func(title, state string, count int) stateFilter {
		return stateFilter{title, withParameter(u, l.stateParameter, state), count, state == current}
	}
	filters := []stateFilter{to("all", "", len(items))}
	if unready := len(items) - counts["ready"]; unready > 0 || current == notReady {
		filters = append(filters, to("not ready", notReady, unready))
	}
	for _, state := range slices.SortedFunc(maps.Keys(counts), worstFirst) {
		filters = append(filters, to(state, state, counts[state]))
	}
	return filters
}

// worstFirst orders states by how much attention they need.
func worstFirst(a, b string) int {
	if a == b {
		return 0
	}
	tones := []string{"bad", "warn", "busy", "idle", "good"}
	return cmp.Or(cmp.Compare(slices.Index(tones, tone(a)), slices.Index(tones, tone(b))), cmp.Compare(a, b))
}

// sort sorts items in place by the column whose title is by, in lower case. A leading minus reverses the order.
func (l listing[T]) sort(u *url.URL, items []T, by string) ([]heading, error) {
	by, descending := strings.CutPrefix(cmp.Or(by, strings.ToLower(l.columns[0].title)), "-")
	var headings []heading
	var keys []string
	for _, c := range l.columns {
		h, key := heading{Title: c.title}, strings.ToLower(c.title)
		if c.compare != nil {
			h.URL, keys = withParameter(u, "sort", key), append(keys, key)
		}
		switch {
		case key != by || c.compare == nil:
		case descending:
			h.Order = "descending"
			slices.SortStableFunc(items, func(a, b T) int { return c.compare(b, a) })
		default:
			h.Order, h.URL = "ascending", withParameter(u, "sort", "-"+key)
			slices.SortStableFunc(items, c.compare)
		}
		headings = append(headings, h)
	}
	if !slices.Contains(keys, by) {
		return nil, errs.New(errs.Invalid, "cannot sort by %q", by).WithHint("set sort to one of %s", strings.Join(keys, ", "))
	}
	return headings, nil
}

// withParameter returns the address of the first page of a list with one parameter changed.
func withParameter(u *url.URL, name, value string) string {
	parameters := queryWith(u, name, value)
	parameters.Del("page")
	return (&url.URL{Path: u.Path, RawQuery: parameters.Encode()}).String()
}

// queryWith returns the parameters of an address with one of them changed, and without those that are empty.
func queryWith(u *url.URL, name, value string) url.Values {
	parameters := u.Query()
	parameters.Set(name, value)
	maps.DeleteFunc(parameters, func(_ string, values []string) bool { return values[0] == "" })
	return parameters
}
