package rest

import (
	"regexp"
	"strings"
	"testing"
)

func TestPageIsCompleteAndSelfContained(t *testing.T) {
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
	for _, link := range find(` (?:href|src)="([^"]+)"`, page) {
		if ids[strings.TrimPrefix(link, "#")] == 0 && link != "/" && link != "/openapi.yaml" {
			t.Errorf("the link %s leads nowhere, or elsewhere", link)
		}
	}
}
