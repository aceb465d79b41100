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

// forwarded are the pages directly in docs whose addresses earlier binaries print.
var forwarded = strings.Fields(`adopting azure backups dns hadoop hetzner install libvirt load-balancer operations providers recipes
	templates upgrading vsphere workflows`)

// userPages returns the text of the hand-written pages for users, by path.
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

func TestGlossaryStaysShort(t *testing.T) {
	if terms := strings.Count(userPages(t)["docs/reference/glossary.md"], "\n- "); terms == 0 || terms > 25 {
		t.Errorf("the glossary has %d terms, want 1 to 25", terms)
	}
}

func TestManualNamesNoTests(t *testing.T) {
	for page, text := range userPages(t) {
		if name := citedTest.FindString(text); name != "" {
			t.Errorf("%s names %s", page, name)
		}
	}
}

func TestEveryPageIsInTheNavigation(t *testing.T) {
	pages := userPages(t)
	settings := readPage(t, "docs/site.yml")
	for page := range pages {
		if page = strings.TrimPrefix(page, "docs/"); strings.Contains(page, "/") && !strings.Contains(settings, " "+page+"\n") {
			t.Errorf("docs/site.yml lacks %s", page)
		}
	}
}

func TestProviderPagesHaveOneShape(t *testing.T) {
	want := []string{"## Set up", "## Images and sizes", "## Networks", "## Disks", "## Limits"}
	for page, text := range userPages(t) {
		if got := section.FindAllString(text, -1); providerPage.MatchString(page) && !slices.Equal(got, want) {
			t.Errorf("%s has the headings %q, want %q", page, got, want)
		}
	}
}

func TestPrintedLinksLeadSomewhere(t *testing.T) {
	t.Chdir("../../..")
	for _, name := range forwarded {
		if !relativeLink.MatchString(readPage(t, "docs/"+name+".md")) {
			t.Errorf("%s leads nowhere", name)
		}
	}
	for _, file := range filesEndingIn(t, ".go", ".proto", ".sh", ".yaml", ".txtar") {
		for _, m := range namedPage.FindAllStringSubmatch(readPage(t, file), -1) {
			if _, err := os.Stat(m[1]); err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
	}
}
