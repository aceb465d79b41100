package console

import (
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/api/query"
	"github.com/provisionr/provisionr/server/console/lists"
)

// A listing is a table of one kind of object, which the address selects, searches, sorts and pages.
type listing[T proto.Message] struct {
	// kind is the plural that `provisionr get` takes.
	kind string
	// fetch asks the API for what the selectors select, in the order of the first column.
	fetch        func(labels, fields string) ([]T, error)
	fieldExample string
	finds        func(query string, item T) bool
	// stateParameter is the name by which the address selects a result of state.
	stateParameter string
	state          func(T) string
	columns        []lists.Column[T]
}

type listView[T any] struct {
	Query     string
	Selectors []selectorField
	// Kept are the parts of the address that the form has no field for.
	Kept map[string]string
	// Invalid is set if a selector has an error, and Filtered if anything narrows the list.
	Invalid, Filtered bool
	States            []lists.StateFilter
	Headings          []lists.Heading
	Items             lists.Paged[T]
	// Create is offered when there is nothing to list.
	Create []link
}

type selectorField struct {
	Name, Label, Example, Value string
	Error                       error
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
	items = lists.Filter(items, func(item T) bool { return l.finds(v.Query, item) })
	v.States = lists.StateFilters(r.URL, l.stateParameter, items, l.state, state)
	items = lists.Filter(items, func(item T) bool { return lists.InState(l.state(item), state) })
	v.Headings, err = lists.SortBy(r.URL, l.columns, items, r.FormValue("sort"))
	v.Items, p.Refresh = lists.Paginate(r.URL, "page", items), onEvents("")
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
