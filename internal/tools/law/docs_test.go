package law

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	relativeLink = regexp.MustCompile(`(?:\]\(|(?:src|href)=")([\w./-]*)(?:#([\w-]+))?[)" ]`)
	sourcePath   = regexp.MustCompile("`((?:agent|cloudinit|cmd|dnsserver|docs|e2e|examples|internal|proto|server|tools)/[a-z0-9_/-]+(?:\\.[a-z]+)?)`")
	heading      = regexp.MustCompile(`(?m)^#+ (.+)$`)
	codeBlock    = regexp.MustCompile("(?ms)^```.*?^```")
	citedTest    = regexp.MustCompile(`\bTest[A-Z]\w*|\b\w+\.txtar\b`)
	punctuation  = regexp.MustCompile(`[^\w -]`)
)

// filesEndingIn returns the repository's files with one of the suffixes. It walks the directory instead of running git, so that
// the tests also work in an unpacked source archive.
func filesEndingIn(t *testing.T, suffixes ...string) (files []string) {
	ignored := []string{".git", ".demo", "bin", "dist", "node_modules", "provisionr-dev"}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(ignored, d.Name()):
			return fs.SkipDir
		case slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(path, s) }):
			files = append(files, path)
		}
		return nil
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("no file ends in %q: %v", suffixes, err)
	}
	return files
}

// TestDocsLinksResolve checks that the files, images, headings and source paths that the docs refer to exist.
func TestDocsLinksResolve(t *testing.T) {
	t.Chdir("../../..")
	pages := filesEndingIn(t, ".md")
	anchors := map[string][]string{}
	for _, page := range pages {
		anchors[page] = anchorsOf(readPage(t, page))
	}
	for _, page := range pages {
		checkReferences(t, page, anchors)
	}
}

func TestDocsCiteTestsThatExist(t *testing.T) {
	t.Chdir("../../..")
	exists := map[string]bool{}
	for _, file := range filesEndingIn(t, "_test.go", ".txtar") {
		exists[filepath.Base(file)] = true
		for line := range strings.Lines(readPage(t, file)) {
			if declared, ok := strings.CutPrefix(line, "func Test"); ok {
				name, _, _ := strings.Cut(declared, "(")
				exists["Test"+name] = true
			}
		}
	}
	for _, page := range filesEndingIn(t, ".md") {
		for _, name := range citedTest.FindAllString(readPage(t, page), -1) {
			if !exists[name] {
				t.Errorf("%s cites %s, which does not exist", page, name)
			}
		}
	}
}

// checkReferences reports the broken source paths and relative links of a page. anchors maps every page to the anchors of its headings.
func checkReferences(t *testing.T, page string, anchors map[string][]string) {
	text := readPage(t, page)
	for _, m := range sourcePath.FindAllStringSubmatch(text, -1) {
		if _, err := os.Stat(m[1]); err != nil {
			t.Errorf("%s names a source path that does not exist: %v", page, err)
		}
	}
	for _, m := range relativeLink.FindAllStringSubmatch(text, -1) {
		target, anchor := page, m[2]
		if m[1] != "" {
			target = filepath.Join(filepath.Dir(page), m[1])
		}
		if _, err := os.Stat(target); err != nil {
			t.Errorf("%s has a broken link: %v", page, err)
		} else if anchor != "" && !slices.Contains(anchors[target], anchor) {
			t.Errorf("%s: %s has no heading #%s", page, target, anchor)
		}
	}
}

// anchorsOf returns the anchors that GitHub gives to the headings of a page: "## To 0.3.0" becomes "to-030".
func anchorsOf(text string) (anchors []string) {
	text = codeBlock.ReplaceAllString(text, "") // A comment in a shell example is not a heading.
	for _, m := range heading.FindAllStringSubmatch(strings.ToLower(text), -1) {
		anchors = append(anchors, strings.ReplaceAll(punctuation.ReplaceAllString(m[1], ""), " ", "-"))
	}
	return anchors
}

func readPage(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
