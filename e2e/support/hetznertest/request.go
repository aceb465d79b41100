package hetznertest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

// buffered returns the request with its body in memory.
func buffered(r *http.Request) *http.Request {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r = r.WithContext(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	return r
}

func decode[T any](r *http.Request) (request T, apiErr *apiError) {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(&request); err != nil || r.Header.Get("Content-Type") != "application/json" {
		return request, violation("the body is not the JSON of %T: %v", request, err)
	}
	return request, nil
}

// parseLabels validates and copies the labels of a request, which may be nil.
func parseLabels(given *map[string]string) (map[string]string, *apiError) {
	labels := map[string]string{}
	for key, value := range *cmp.Or(given, &labels) {
		if ok, err := hcloud.ValidateResourceLabels(map[string]any{key: value}); !ok || strings.HasPrefix(key, "hetzner.cloud/") {
			return nil, violation("label %q: %v", key, err)
		}
		labels[key] = value
	}
	return labels, nil
}

// listByLabel returns a page of the items that match the request's label selector. It supports the forms KEY and KEY=VALUE.
func listByLabel[T any](r *http.Request, all map[int64]*T, labels func(*T) map[string]string) (any, *apiError) {
	items := sortedByID(all)
	if order := r.URL.Query().Get("sort"); order == "" {
		slices.Reverse(items) // The API guarantees no order, so the client must not rely on one.
	} else if order != "id:asc" {
		return nil, violation("unknown order %q", order)
	}
	for term := range strings.FieldsFuncSeq(r.URL.Query().Get("label_selector"), func(c rune) bool { return c == ',' }) {
		key, value, hasValue := strings.Cut(term, "=")
		if _, apiErr := parseLabels(&map[string]string{key: value}); apiErr != nil {
			return nil, apiErr
		}
		items = slices.DeleteFunc(items, func(item *T) bool {
			actual, ok := labels(item)[key]
			differs := hasValue && actual != value
			return !ok || differs
		})
	}
	return paginate(r, items, "label_selector", "sort")
}

// paginate returns the requested page of a collection. parameters lists the query parameters that are allowed besides page and
// per_page.
func paginate[T any](r *http.Request, items []T, parameters ...string) (any, *apiError) {
	query := r.URL.Query()
	for name := range query {
		if name != "page" && name != "per_page" && !slices.Contains(parameters, name) {
			return nil, violation("unknown parameter %s", name)
		}
	}
	page, _ := strconv.Atoi(cmp.Or(query.Get("page"), "1"))
	size, _ := strconv.Atoi(cmp.Or(query.Get("per_page"), "25"))
	if page < 1 || size < 1 || size > 50 {
		return nil, violation("page %d of size %d", page, size)
	}
	meta := &schema.MetaPagination{
		Page: page, PerPage: size, PreviousPage: page - 1, LastPage: max(1, (len(items)+size-1)/size), TotalEntries: len(items),
	}
	if page < meta.LastPage {
		meta.NextPage = page + 1
	}
	items = append([]T{}, items[min(len(items), (page-1)*size):min(len(items), page*size)]...)
	return map[string]any{path.Base(r.URL.Path): items, "meta": schema.Meta{Pagination: meta}}, nil
}
