package doctest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	fencedBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	// codeSnippet matches an indented line or text in backquotes.
	codeSnippet     = regexp.MustCompile("(?m)^ {4,}(\\S.*)$|`([^`]+)`")
	trailingComment = regexp.MustCompile(` +# .*`)
)

// Line returns a command line from the manual, without its trailing comment. ref consists of a page and the command's first words, as
// in "how-to/servers/keys.md: cluster info". An exact match is preferred; otherwise only one command may begin with those words.
//
// oldnew contains pairs of a placeholder and its value. The test fails if a placeholder is missing, so that an edited example cannot
// run with its own addresses and paths by accident.
func Line(t testing.TB, ref string, oldnew ...string) string {
	t.Helper()
	page, words, _ := strings.Cut(ref, ": ")
	var found []string
	for _, line := range snippets(Page(t, page)) {
		command := strings.TrimPrefix(line, "provisionr ")
		if command == words {
			found = []string{line}
			break
		}
		if strings.HasPrefix(command, words+" ") && !slices.Contains(found, line) {
			found = append(found, line)
		}
	}
	if len(found) != 1 {
		t.Fatalf("%q must match one command, but matches %q", ref, found)
	}
	return Fill(t, found[0], oldnew...)
}

// Fill replaces placeholders in a command or a manifest. oldnew contains pairs of a placeholder and its value. The test fails if a
// placeholder is missing.
func Fill(t testing.TB, text string, oldnew ...string) string {
	t.Helper()
	for pair := range slices.Chunk(oldnew, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("%q does not contain %q", text, pair[0])
		}
	}
	return strings.NewReplacer(oldnew...).Replace(text)
}

// Manifest returns the first manifest on a page.
func Manifest(t testing.TB, page string) string {
	t.Helper()
	for _, block := range Blocks(t, page, "yaml") {
		if strings.Contains(block, "apiVersion:") {
			return block
		}
	}
	t.Fatalf("%s has no manifest", page)
	return ""
}

// Blocks returns the text of a page's fenced blocks in one language.
func Blocks(t testing.TB, page, language string) (blocks []string) {
	t.Helper()
	for _, block := range fencedBlock.FindAllStringSubmatch(Page(t, page), -1) {
		if block[1] == language {
			blocks = append(blocks, block[2])
		}
	}
	return blocks
}

// Args is like Line, but returns the command's arguments without the program name. The command must not use shell syntax.
func Args(t testing.TB, ref string, oldnew ...string) []string {
	t.Helper()
	return strings.Fields(Line(t, ref, oldnew...))[1:]
}

// inlineCommand distinguishes a whole command in prose from a flag, a field or the bare name of a verb.
var inlineCommand = regexp.MustCompile(`^(provisionr|make|age-keygen|aws) `)

// snippets returns a page's indented lines and the commands in its prose. It skips fenced blocks, which e2e runs as a whole.
func snippets(text string) (lines []string) {
	for _, m := range codeSnippet.FindAllStringSubmatch(fencedBlock.ReplaceAllString(text, ""), -1) {
		if m[1] != "" {
			lines = append(lines, trailingComment.ReplaceAllString(m[1], ""))
		} else if inline := strings.Join(strings.Fields(m[2]), " "); inlineCommand.MatchString(inline) {
			lines = append(lines, inline)
		}
	}
	return lines
}

// Page reads a page from the nearest docs directory above the test's package.
func Page(t testing.TB, page string) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		var text []byte
		if text, err = os.ReadFile(filepath.Join(dir, "docs", page)); err == nil {
			return string(text)
		}
	}
	t.Fatalf("cannot read docs/%s: %v", page, err)
	return ""
}
