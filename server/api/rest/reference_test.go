package rest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The API reference page describes and indexes every operation of the OpenAPI document, and has no broken or external links.
func TestPageIsCompleteAndLinksOnlyToItsServer(t *testing.T) {
	page, err := renderReferencePage()
	if err != nil {
		t.Fatal(err)
	}
	find := func(pattern string, in []byte) (found []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(in, -1) {
			found = append(found, string(m[1]))
		}
		if len(found) == 0 {
			t.Fatalf("nothing matches %s", pattern)
		}
		return found
	}
	ids := map[string]int{}
	for _, id := range find(` id="([^"]+)"`, page) {
		ids[id]++
	}
	for _, id := range append(find(`operationId: (\w+)`, openAPI), "problem-not_found") {
		if ids[id] != 1 {
			t.Errorf("the page describes %s %d times, want once", id, ids[id])
		}
	}
	indexed := find(`<li><a href="#(\w+)"`, page)
	for _, id := range find(`operationId: (\w+)`, openAPI) {
		if !slices.Contains(indexed, id) {
			t.Errorf("the index lacks %s", id)
		}
	}
	for _, link := range find(` (?:href|src)="([^"]+)"`, page) {
		isAnchor := ids[strings.TrimPrefix(link, "#")] > 0
		isOwnPath := link == "/" || link == "/openapi.yaml" || strings.HasPrefix(link, "/assets/")
		if !isAnchor && !isOwnPath {
			t.Errorf("the link %s is broken or external", link)
		}
	}
}
