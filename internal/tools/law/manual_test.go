package law

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	userPage      = regexp.MustCompile(`^(README.md|docs/(README.md|SECURITY.md|(tutorial|how-to|reference|explanation)/.*))$`)
	generatedPage = regexp.MustCompile(`^docs/reference/(commands|dns-differences|events|manifest).md$`)
	providerPage  = regexp.MustCompile(`^docs/reference/providers/[a-z]+.md$`)
	namedPage     = regexp.MustCompile(`[ "(](docs/[\w/-]+\.md)`)
	section       = regexp.MustCompile(`(?m)^## .*`)
)

// releaseRecords is the folder that records what each earlier release shipped, including its example manifests.
const releaseRecords = "cmd/provisionr/internal/released/testdata/"

// userPages returns the text of the pages for users that are not generated, by path. It changes to the repository's root.
func userPages(t *testing.T) map[string]string {
	t.Chdir("../../..")
	pages := map[string]string{}
	for _, page := range filesEndingIn(t, ".md") {
		if userPage.MatchString(page) && !generatedPage.MatchString(page) {
			pages[page] = readPage(t, page)
		}
	}
	return pages
}

// The manual is written for users, so only the pages for contributors may name a Go test or a test script.
func TestManualNamesNoTests(t *testing.T) {
	for page, text := range userPages(t) {
		if name := citedTest.FindString(text); name != "" {
			t.Errorf("%s names the test %s, but pages for users must not name tests", page, name)
		}
	}
}

func TestEveryPageIsInTheNavigation(t *testing.T) {
	pages := userPages(t)
	settings := readPage(t, "docs/site.yml")
	for page := range pages {
		page = strings.TrimPrefix(page, "docs/")
		inSubfolder := strings.Contains(page, "/")
		if inSubfolder && !strings.Contains(settings, " "+page+"\n") {
			t.Errorf("the nav section of docs/site.yml must list %s", page)
		}
	}
}

func TestProviderPagesHaveTheSameHeadings(t *testing.T) {
	want := []string{"## Set up", "## Images and sizes", "## Networks", "## Disks", "## Limits"}
	for page, text := range userPages(t) {
		if got := section.FindAllString(text, -1); providerPage.MatchString(page) && !slices.Equal(got, want) {
			t.Errorf("%s has the headings %q, want %q", page, got, want)
		}
	}
}

// Messages, comments and examples of this version must name a page by its current path.
func TestPagesNamedInSourceExist(t *testing.T) {
	t.Chdir("../../..")
	for _, file := range filesEndingIn(t, ".go", ".proto", ".sh", ".yaml", ".txtar") {
		if strings.HasPrefix(file, releaseRecords) {
			continue
		}
		for _, m := range namedPage.FindAllStringSubmatch(readPage(t, file), -1) {
			if _, err := os.Stat(m[1]); err != nil {
				t.Errorf("%s names a page that does not exist: %v", file, err)
			}
		}
	}
}
