package console

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// pageSize bounds the rows of a table.
const pageSize = 50

// paged is the part of a list that a request asks for.
type paged[T any] struct {
	Rows []T
	// First and Last are the positions of the rows in the list, from 1.
	First, Last, Total int
	// Previous and Next are URLs, or empty at the ends.
	Previous, Next string
}

// paginate cuts a list by a page number in the query. A number out of range gives the nearest page, since live lists shrink.
func paginate[T any](u *url.URL, parameter string, all []T) paged[T] {
	return paginateBy(pageSize, u, parameter, all)
}

func paginateBy[T any](size int, u *url.URL, parameter string, all []T) paged[T] {
	query := u.Query()
	pages := (len(all) + size - 1) / size
	n, _ := strconv.Atoi(query.Get(parameter))
	n = max(1, min(n, pages))
	urlOf := func(n int) string {
		if n < 1 || n > pages {
			return ""
		}
		query.Set(parameter, strconv.Itoa(n))
		return "?" + query.Encode()
	}
	from, to := (n-1)*size, min(n*size, len(all))
	return paged[T]{Rows: all[from:to], First: from + 1, Last: to, Total: len(all), Previous: urlOf(n - 1), Next: urlOf(n + 1)}
}

// filter returns a new slice. Responses share memory with the server's state, and must not be changed in place.
func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !keep(item) })
}

func reversed[T any](all []T) []T {
	all = slices.Clone(all)
	slices.Reverse(all)
	return all
}

// firstIf returns a copy in which the items that match come first, and the order is otherwise the same.
func firstIf[T any](all []T, match func(T) bool) []T {
	return append(filter(all, match), filter(all, func(item T) bool { return !match(item) })...)
}

func head[T any](all []T, n int) []T { return all[:min(n, len(all))] }

// matches reports whether any of the texts contains the query, ignoring case.
func matches(query string, texts ...string) bool {
	query = strings.ToLower(strings.TrimSpace(query))
	return query == "" || slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(strings.ToLower(text), query) })
}

type object interface{ GetMetadata() *provisionrv1.Metadata }

func nameOf(o object) string { return o.GetMetadata().GetName() }

func namesOf[T object](objects []T) []string {
	var names []string
	for _, o := range objects {
		names = append(names, nameOf(o))
	}
	return names
}

func sortedBySlot(machines []*provisionrv1.Machine) []*provisionrv1.Machine {
	return slices.SortedFunc(slices.Values(machines), compareSlots)
}

func compareSlots(a, b *provisionrv1.Machine) int {
	x, y := a.GetSpec(), b.GetSpec()
	if order := cmp.Or(strings.Compare(x.GetPool(), y.GetPool()), cmp.Compare(x.GetIndex(), y.GetIndex())); order != 0 {
		return order
	}
	return strings.Compare(nameOf(a), nameOf(b))
}
