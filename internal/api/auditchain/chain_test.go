package auditchain

import (
	"fmt"
	"strings"
	"testing"
)

func chainOf(targets ...string) (lines []string, head string) {
	for _, target := range targets {
		line := fmt.Sprintf(`{"target":%q,"previous":%q}`, target, head)
		lines, head = append(lines, line), Hash([]byte(line))
	}
	return lines, head
}

func TestVerify(t *testing.T) {
	original, head := chainOf("a", "b", "c")
	rewritten, _ := chainOf("a", "x", "c")
	for name, test := range map[string]struct {
		lines []string
		want  string
	}{
		"intact":         {original, "<nil>"},
		"oldest expired": {original[1:], "<nil>"},
		"power loss":     {[]string{original[0], `{"tar`, original[1], original[2]}, "<nil>"},
		"changed":        {[]string{original[0], rewritten[1], original[2]}, "before line 3"},
		"removed":        {[]string{original[0], original[2]}, "before line 2"},
		"garbled":        {[]string{original[0], original[1][1:], original[2]}, "before line 3"},
		"reordered":      {[]string{original[1], original[0], original[2]}, "before line 2"},
		"truncated":      {original[:2], "truncated or rewritten"},
		"rewritten":      {rewritten, "truncated or rewritten"},
		"empty":          {nil, "no records"},
	} {
		if _, err := Verify(strings.NewReader(strings.Join(test.lines, "\n")), head); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s: Verify returned %v, want %q", name, err, test.want)
		}
	}
}

// FuzzVerify checks that Verify rejects a chain whose middle record was replaced by any other text.
func FuzzVerify(f *testing.F) {
	l, head := chainOf("a", "b", "c")
	f.Add("{}")
	f.Add(l[1] + " ")
	f.Fuzz(func(t *testing.T, middle string) {
		if _, err := Verify(strings.NewReader(l[0]+"\n"+middle+"\n"+l[2]), head); err == nil && !strings.Contains(middle, l[1]) {
			t.Errorf("accepted %q", middle)
		}
	})
}
