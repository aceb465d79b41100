package doctest

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

var (
	placeholder = regexp.MustCompile(`\b[A-Z]{2,}\b`)
	// needsNoRights matches the commands that start or remove a cluster, and so call no API as a user.
	needsNoRights = regexp.MustCompile(`^provisionr (dev|cluster up)\b`)
)

// TestTeamsTryEveryCommand checks that every command in the guides on pools appears in teams.txtar. TestTeamsFollowTheGuides runs that
// file's steps as users with limited permissions, to show which commands they can use.
func TestTeamsTryEveryCommand(t *testing.T) {
	steps := map[string]string{}
	for _, file := range txtar.Parse([]byte(readFile(t, "../../clients/testdata/teams.txtar"))).Files {
		steps[file.Name] = string(file.Data)
	}
	paths, err := filepath.Glob("../../../docs/how-to/pools/*.md")
	if len(paths) == 0 {
		t.Fatalf("cannot find the guides: %v", err)
	}
	for _, path := range paths {
		name := filepath.Base(path)
		page := "how-to/pools/" + name
		blocks := trailingComment.ReplaceAllString(strings.Join(Blocks(t, page, "sh"), ""), "")
		for _, line := range append(snippets(Page(t, page)), strings.Split(blocks, "\n")...) {
			if !strings.HasPrefix(line, "provisionr ") || needsNoRights.MatchString(line) {
				continue
			}
			// A placeholder such as NAME matches any word.
			pattern := placeholder.ReplaceAllString(regexp.QuoteMeta(line), `\S+`)
			if !regexp.MustCompile(pattern).MatchString(steps[name]) {
				t.Errorf("%s: no team tries %q; add it to e2e/clients/testdata/teams.txtar", page, line)
			}
		}
		if strings.Contains(steps[name], "refused: ") && !strings.Contains(Page(t, page), "../servers/access.md") {
			t.Errorf("%s has steps that a grant does not allow, so it must say which and link to the page on access", page)
		}
	}
}
