package query

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

const (
	// maxOrder is how many fields a caller may sort by.
	maxOrder = 4
	// maxKey is how many bytes of a value count for sorting. It keeps page tokens within the limits of a URL.
	maxKey = 2048
)

// Query is what a caller asks of a list. The zero value asks for all of it.
type Query struct {
	Labels, Fields string
	// OrderBy lists fields, separated by commas, each optionally followed by asc or desc.
	OrderBy string
	// PageSize is the most items to return; 0 means all.
	PageSize  uint32
	PageToken string
}

// Page returns the selected items in order, and a token for the next page if there is one.
//
// A token holds the sort key of the last item, not an offset. It therefore works on every server and never expires, and an item
// that keeps its key is returned exactly once, whatever is added or deleted between pages.
func (q Query) Page(m protoreflect.MessageDescriptor, items []proto.Message) (page []proto.Message, next string, err error) {
	selector, err := NewSelector(m, q.Labels, q.Fields)
	if err != nil {
		return nil, "", err
	}
	order, err := parseOrder(m, q.OrderBy)
	if err != nil {
		return nil, "", errs.New(errs.Invalid, "cannot sort the list: %w", err).WithHint("%s", errs.HintOf(err))
	}
	after, err := q.position(m, len(order))
	if err != nil {
		return nil, "", err
	}
	keys := map[proto.Message][]string{}
	for _, item := range items {
		if !selector.Matches(item) {
			continue
		}
		if key := order.key(item); after == nil || order.compare(key, after) > 0 {
			page, keys[item] = append(page, item), key
		}
	}
	slices.SortFunc(page, func(a, b proto.Message) int { return order.compare(keys[a], keys[b]) })
	if q.PageSize == 0 || uint32(len(page)) <= q.PageSize {
		return page, "", nil
	}
	token, err := json.Marshal(append([]string{q.digest(m)}, keys[page[q.PageSize-1]]...))
	return page[:q.PageSize], base64.RawURLEncoding.EncodeToString(token), err
}

// Seek finds the part of a list in order of name from which [Query.Page] gives the same page and token as from the whole.
type Seek struct {
	// After is the name at which the previous page ended.
	After    string
	selector Selector
	left     uint32
}

// Seek reports false if the query needs the whole list, or is invalid.
func (q Query) Seek(m protoreflect.MessageDescriptor) (*Seek, bool) {
	if q.PageSize == 0 || q.OrderBy != "" || defaultOrder(m) != "metadata.name" {
		return nil, false
	}
	selector, badSelector := NewSelector(m, q.Labels, q.Fields)
	after, badToken := q.position(m, 1)
	return &Seek{After: strings.Join(after, ""), selector: selector, left: q.PageSize}, badSelector == nil && badToken == nil
}

// Enough takes the next item, and reports whether it is the first of the following page. No further ones are needed then.
func (s *Seek) Enough(name string, item proto.Message) bool {
	if name <= s.After || !s.selector.Matches(item) {
		return false
	}
	if s.left == 0 {
		return true
	}
	s.left--
	return false
}

// digest ties a token to its list, selectors and order.
func (q Query) digest(m protoreflect.MessageDescriptor) string {
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q", m.Name(), q.Labels, q.Fields, q.OrderBy)))
}

// position returns the sort key in the page token, or nil for the first page.
func (q Query) position(m protoreflect.MessageDescriptor, fields int) ([]string, error) {
	if q.PageToken == "" {
		return nil, nil
	}
	var token []string
	data, err := base64.RawURLEncoding.DecodeString(q.PageToken)
	if err != nil || json.Unmarshal(data, &token) != nil || len(token) != 1+fields || token[0] != q.digest(m) {
		return nil, errs.New(errs.Invalid, "cannot use pageToken: it does not belong to this list").
			WithHint("pass the previous page's nextPageToken, with the same selectors and orderBy")
	}
	return token[1:], nil
}

type order []sortField

type sortField struct {
	field
	descending bool
}

// defaultOrder identifies every item, so it also breaks the ties of a caller's order.
func defaultOrder(m protoreflect.MessageDescriptor) string {
	switch m.Name() {
	case "Event":
		return "version.incarnation,version.index,version.sub"
	case "Record":
		return "zone,name,type,data"
	case "RolloutStatus":
		return "pool"
	case "WorkflowRun":
		return "started desc,metadata.name"
	}
	return metadataPath(m) + ".name"
}

func parseOrder(m protoreflect.MessageDescriptor, by string) (order, error) {
	if strings.Count(by, ",") >= maxOrder || len(by) > maxSelector {
		return nil, errs.New(errs.Invalid, "orderBy is too long").WithHint("name at most %d fields", maxOrder)
	}
	if by != "" {
		by += ","
	}
	var o order
	for item := range strings.SplitSeq(by+defaultOrder(m), ",") {
		path, direction, _ := strings.Cut(strings.TrimSpace(item), " ")
		if direction != "" && direction != "asc" && direction != "desc" {
			return nil, errs.New(errs.Invalid, "%q is not a direction", direction).WithHint("use asc or desc")
		}
		f, err := resolve(m, path)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(f.steps, protoreflect.FieldDescriptor.IsList) {
			return nil, errs.New(errs.Invalid, "%s is a list", path).WithHint("sort by a field that has one value")
		}
		if err := f.checkComparable(); err != nil {
			return nil, err
		}
		o = append(o, sortField{f, direction == "desc"})
	}
	return o, nil
}

func (o order) key(m proto.Message) []string {
	key := make([]string, len(o))
	for i, f := range o {
		f.visit(m.ProtoReflect(), func(v protoreflect.Value, _ bool) { key[i] = text.Head(encode(v.Interface()), maxKey) })
	}
	return key
}

func (o order) compare(a, b []string) int {
	for i, f := range o {
		if c := strings.Compare(a[i], b[i]); c != 0 {
			if f.descending {
				return -c
			}
			return c
		}
	}
	return 0
}
