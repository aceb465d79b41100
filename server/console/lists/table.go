package lists

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/console/format"
)

// NotReady is the filter that selects all states but ready.
const NotReady = "not-ready"

// A StateFilter is a link that filters a table to the items in one state.
type StateFilter struct {
	State, URL string
	Count      int
	Current    bool
}

// InState reports whether the filter wanted selects a state. An empty filter selects all states.
func InState(state, wanted string) bool {
	if wanted == NotReady {
		return state != "ready"
	}
	return wanted == "" || wanted == state
}

// StateFilters returns a filter link, with a count, for each state that the items are in. The current filter is included even if it
// matches nothing, so that the user can see why the table is empty.
func StateFilters[T any](u *url.URL, parameter string, items []T, stateOf func(T) string, current string) []StateFilter {
	counts := map[string]int{current: 0}
	for _, item := range items {
		counts[stateOf(item)]++
	}
	delete(counts, "")
	delete(counts, NotReady)
	newFilter := func(title, state string, count int) StateFilter {
		return StateFilter{title, withParameter(u, parameter, state), count, state == current}
	}
	filters := []StateFilter{newFilter("all", "", len(items))}
	if unready := len(items) - counts["ready"]; unready > 0 || current == NotReady {
		filters = append(filters, newFilter("not ready", NotReady, unready))
	}
	for _, state := range slices.SortedFunc(maps.Keys(counts), format.WorstFirst) {
		filters = append(filters, newFilter(state, state, counts[state]))
	}
	return filters
}

// A Column describes a column of a table. The table can be sorted by it only if Compare is set.
type Column[T any] struct {
	Title   string
	Compare func(a, b T) int
}

// ColumnBy returns a column that is sorted by a key.
func ColumnBy[T any, K cmp.Ordered](title string, key func(T) K) Column[T] {
	return Column[T]{title, func(a, b T) int { return cmp.Compare(key(a), key(b)) }}
}

// Heading is a column's heading, with a link that sorts the table by that column.
type Heading struct {
	Title, URL string
	// Order is ascending or descending in the column that the table is sorted by.
	Order string
}

// SortBy sorts items in place, and returns the table's headings. by is a column's title in lower case, with a leading minus for
// descending order, as in "-created". The default is the first column.
func SortBy[T any](u *url.URL, columns []Column[T], items []T, by string) ([]Heading, error) {
	by, descending := strings.CutPrefix(cmp.Or(by, strings.ToLower(columns[0].Title)), "-")
	var headings []Heading
	var keys []string
	for _, c := range columns {
		h, key := Heading{Title: c.Title}, strings.ToLower(c.Title)
		if c.Compare != nil {
			h.URL = withParameter(u, "sort", key)
			keys = append(keys, key)
		}
		switch {
		case key != by || c.Compare == nil:
		case descending:
			h.Order = "descending"
			slices.SortStableFunc(items, func(a, b T) int { return c.Compare(b, a) })
		default:
			h.Order, h.URL = "ascending", withParameter(u, "sort", "-"+key)
			slices.SortStableFunc(items, c.Compare)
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
	parameters := QueryWith(u, name, value)
	parameters.Del("page")
	return (&url.URL{Path: u.Path, RawQuery: parameters.Encode()}).String()
}

// QueryWith returns the parameters of an address with one of them changed, and without those that are empty.
func QueryWith(u *url.URL, name, value string) url.Values {
	parameters := u.Query()
	parameters.Set(name, value)
	maps.DeleteFunc(parameters, func(_ string, values []string) bool { return values[0] == "" })
	return parameters
}
