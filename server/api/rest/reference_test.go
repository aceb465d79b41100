package rest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestPageIsCompleteAndLinksOnlyToItsServer(t *testing.T) {
	page, err := render()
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
			t.Errorf("the page describes %s %d times", id, ids[id])
		}
	}
	indexed := find(`<li><a href="#(\w+)"`, page)
	for _, id := range find(`operationId: (\w+)`, openAPI) {
		if !slices.Contains(indexed, id) {
			t.Errorf("the index lacks %s", id)
		}
	}
	for _, link := range find(` (?:href|src)="([^"]+)"`, page) {
		if ids[strings.TrimPrefix(link, "#")] == 0 && link != "/" && link != "/openapi.yaml" && !strings.HasPrefix(link, "/assets/") {
			t.Errorf("the link %s leads nowhere, or elsewhere", link)
		}
	}
}
