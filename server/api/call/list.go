package call

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/api/query"
)

// ListRequest is a request for a list that can be selected, sorted and paged. Its response has the items in field 1, and a
// next_page_token.
type ListRequest interface {
	GetFieldSelector() string
	GetOrderBy() string
	GetPageSize() uint32
	GetPageToken() string
}

// QueryOf returns a list request's selectors, order and paging, and reports whether any of them is set.
func QueryOf(req any) (q query.Query, isSet bool) {
	if r, ok := req.(ListRequest); ok {
		q = query.Query{Fields: r.GetFieldSelector(), OrderBy: r.GetOrderBy(), PageSize: r.GetPageSize(), PageToken: r.GetPageToken()}
		if r, ok := req.(interface{ GetLabelSelector() string }); ok {
			q.Labels = r.GetLabelSelector()
		}
	}
	return q, q != query.Query{}
}

// applyQuery filters, sorts and pages the list in resp as req specifies. It runs after access control, so neither a page's size nor its
// token reveals an item that the caller may not see.
func applyQuery(req, resp any) error {
	q, isSet := QueryOf(req)
	if !isSet {
		return nil
	}
	m := resp.(proto.Message).ProtoReflect()
	fields := m.Descriptor().Fields()
	field := fields.ByNumber(1)
	list := m.Get(field).List()
	items := make([]proto.Message, list.Len())
	for i := range items {
		items[i] = list.Get(i).Message().Interface()
	}
	page, next, err := q.Page(field.Message(), items)
	if err != nil {
		return err
	}
	m.Clear(field)
	for _, item := range page {
		m.Mutable(field).List().Append(protoreflect.ValueOfMessage(item.ProtoReflect()))
	}
	if next != "" {
		m.Set(fields.ByName("next_page_token"), protoreflect.ValueOfString(next))
	}
	return nil
}

// SelectorOf returns a request's field selector for items of example's type. Handlers that return only the newest items, such as events
// and runs, use it to filter before they apply their limit.
func SelectorOf(req ListRequest, example proto.Message) (query.Selector, error) {
	return query.NewSelector(example.ProtoReflect().Descriptor(), "", req.GetFieldSelector())
}

// Paged reports whether a request uses paging. Lists of events and runs then do not apply their default limit.
func Paged(req ListRequest) bool { return req.GetPageSize() > 0 || req.GetPageToken() != "" }
