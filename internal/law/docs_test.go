package law

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	relativeLink = regexp.MustCompile(`\]\(([\w./-]*)(?:#([\w-]+))?\)`)
	sourcePath   = regexp.MustCompile("`((?:agent|cloudinit|cmd|dnsserver|docs|e2e|examples|internal|proto|server|tools)/[a-z0-9_/-]+(?:\\.[a-z]+)?)`")
	heading      = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation  = regexp.MustCompile(`[^\w -]`)
)

// TestDocsLinksResolve checks that the files, headings and source paths that the docs refer to exist.
func TestDocsLinksResolve(t *testing.T) {
	t.Chdir("../..")
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/adr/*.md"} {
		pages, err := filepath.Glob(pattern)
		if err != nil || len(pages) == 0 {
			t.Fatalf("nothing matches %s: %v", pattern, err)
		}
		for _, page := range pages {
			checkReferences(t, page)
		}
	}
}

func checkReferences(t *testing.T, page string) {
	text := readPage(t, page)
	for _, m := range sourcePath.FindAllStringSubmatch(text, -1) {
		if _, err := os.Stat(m[1]); err != nil {
			t.Errorf("%s: %v", page, err)
		}
	}
	for _, m := range relativeLink.FindAllStringSubmatch(text, -1) {
		target, anchor := page, m[2]
		if m[1] != "" {
			target = filepath.Join(filepath.Dir(page), m[1])
		}
		if _, err := os.Stat(target); err != nil {
			t.Errorf("%s: %v", page, err)
		} else if anchor != "" && !hasAnchor(readPage(t, target), anchor) {
			t.Errorf("%s: %s has no heading #%s", page, target, anchor)
		}
	}
}

func hasAnchor(text, anchor string) bool {
	for _, m := range heading.FindAllStringSubmatch(strings.ToLower(text), -1) {
		if strings.ReplaceAll(punctuation.ReplaceAllString(m[1], ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

func readPage(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
