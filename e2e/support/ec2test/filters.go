package ec2test

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// maxFilterValues is how many values all filters of a request may have (Amazon EC2 User Guide, "Filtering your resources").
const maxFilterValues = 200

// filter is one entry of a Describe action's Filters parameter.
type filter struct {
	Name   string
	Values []string
}

// A filterValuesFunc returns a resource's values for the named filter, and whether the resource's type supports that filter.
type filterValuesFunc func(name string) (values []string, known bool)

// matchesFilters reports whether a resource, given by its tags and attr, passes all filters.
func (c *call) matchesFilters(filters []filter, tags map[string]string, attr filterValuesFunc) bool {
	for _, f := range filters {
		var values []string
		if key, ok := strings.CutPrefix(f.Name, "tag:"); ok {
			if value, has := tags[key]; has {
				values = []string{value}
			}
		} else if f.Name == "tag-key" {
			for key := range tags {
				values = append(values, key)
			}
		} else {
			values, _ = attr(f.Name)
		}
		if !slices.ContainsFunc(values, func(v string) bool {
			return slices.ContainsFunc(f.Values, func(pattern string) bool { return glob(pattern, v) })
		}) {
			return false
		}
	}
	return true
}

// checkFilters rejects filters that an action does not support. attr belongs to a zero resource and only serves to check names.
func (c *call) checkFilters(filters []filter, attr filterValuesFunc) *apiError {
	n := 0
	for _, f := range filters {
		n += len(f.Values)
		if len(f.Values) == 0 {
			return c.violation("InvalidParameterValue", "The filter '"+f.Name+"' has no values")
		}
		if strings.HasPrefix(f.Name, "tag:") || f.Name == "tag-key" {
			continue
		}
		if _, known := attr(f.Name); !known {
			return c.violation("InvalidParameterValue", "The filter '"+f.Name+"' is invalid")
		}
	}
	if n > maxFilterValues {
		return newAPIError("FilterLimitExceeded", "The maximum number of filter values specified on a single call is %d", maxFilterValues)
	}
	return nil
}

// glob reports whether text matches pattern, in which * matches any characters, ? matches one, and a backslash escapes the next
// character.
func glob(pattern, text string) bool {
	for pattern != "" {
		switch {
		case pattern[0] == '*':
			for i := 0; i <= len(text); i++ {
				if glob(pattern[1:], text[i:]) {
					return true
				}
			}
			return false
		case text == "":
			return false
		case pattern[0] == '?':
			pattern, text = pattern[1:], text[1:]
			continue
		case pattern[0] == '\\' && len(pattern) > 1:
			pattern = pattern[1:]
		}
		if pattern[0] != text[0] {
			return false
		}
		pattern, text = pattern[1:], text[1:]
	}
	return text == ""
}

// byIDs returns the resources that a request names, each once, or all visible ones if it names none.
func byIDs[T comparable](ids []string, get func(string) (T, *apiError), all []T, visible func(T) bool) ([]T, *apiError) {
	if len(ids) == 0 {
		return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return !visible(x) }), nil
	}
	var found []T
	for _, id := range ids {
		x, apiErr := get(id)
		if apiErr != nil {
			return nil, apiErr
		}
		if !slices.Contains(found, x) {
			found = append(found, x)
		}
	}
	return found, nil
}

// page contains the paging parameters of a Describe action.
type page struct {
	Size  *int
	Token *string
}

// cursor is the content of a NextToken. The token is opaque to clients, signed, and valid only for the same action and filters.
type cursor struct {
	Action, Filters, After string
}

func (c *call) encodeCursor(cur cursor) string {
	data, _ := json.Marshal(cur)
	mac := sign([]byte(c.server.config.SecretAccessKey), string(data))
	return base64.StdEncoding.EncodeToString(append(mac, data...))
}

func (c *call) decodeCursor(token string) (cursor, bool) {
	var cur cursor
	raw, err := base64.StdEncoding.DecodeString(token)
	if err != nil || len(raw) < 32 {
		return cur, false
	}
	mac := sign([]byte(c.server.config.SecretAccessKey), string(raw[32:]))
	if string(mac) != string(raw[:32]) || json.Unmarshal(raw[32:], &cur) != nil {
		return cur, false
	}
	return cur, cur.Action == c.action && cur.Filters == c.filterKey()
}

// filterKey returns a hash of the request's parameters, except those for paging.
func (c *call) filterKey() string {
	rest := make(map[string]any, len(c.params))
	for key, value := range c.params {
		if key != "MaxResults" && key != "NextToken" {
			rest[key] = value
		}
	}
	data, _ := json.Marshal(rest)
	return digest(data)
}

// paginate returns one page of items, ordered by id, and the token of the next. With Config.ShortPages a page may be short or empty,
// so only the token marks the end.
func paginate[T any](c *call, p page, sizeRange [2]int, items []T, id func(T) string) ([]T, string, *apiError) {
	after := ""
	if p.Token != nil {
		cur, ok := c.decodeCursor(*p.Token)
		if !ok {
			return nil, "", newAPIError("InvalidNextToken", "The token '%s' is invalid", *p.Token)
		}
		after = cur.After
	}
	if p.Size != nil && (*p.Size < sizeRange[0] || *p.Size > sizeRange[1]) {
		return nil, "", c.violation("InvalidParameterValue",
			"Value ( "+strconv.Itoa(*p.Size)+" ) for parameter maxResults is invalid. Expecting a value between "+
				strconv.Itoa(sizeRange[0])+" and "+strconv.Itoa(sizeRange[1])+".")
	}
	sorted := slices.SortedFunc(slices.Values(items), func(a, b T) int { return strings.Compare(id(a), id(b)) })
	start, _ := slices.BinarySearchFunc(sorted, after, func(item T, after string) int {
		if id(item) <= after {
			return -1
		}
		return 1
	})
	rest := sorted[start:]
	if p.Size == nil {
		return rest, "", nil
	}
	n := min(*p.Size, len(rest))
	if c.server.config.ShortPages {
		n = c.server.rand.IntN(n + 1)
	}
	if n == len(rest) {
		return rest, "", nil
	}
	last := after
	if n > 0 {
		last = id(rest[n-1])
	}
	return rest[:n], c.encodeCursor(cursor{c.action, c.filterKey(), last}), nil
}

// rejectIDsWithPaging rejects a request with both ids and a page size.
func (c *call) rejectIDsWithPaging(ids []string, p page, what string) *apiError {
	if len(ids) > 0 && p.Size != nil {
		return c.violation("InvalidParameterCombination", "The parameter "+what+" cannot be used with the parameter maxResults")
	}
	return nil
}

func boolText(b bool) string { return strconv.FormatBool(b) }
