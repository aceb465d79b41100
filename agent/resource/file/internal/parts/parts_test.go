package parts

import (
	"regexp"
	"testing"
)

var port = regexp.MustCompile(`^#?port `)

func mustEdit(t *testing.T, content string, earlier []Change, wanted ...Part) (string, []Change) {
	t.Helper()
	edited, changes, err := Edit(content, wanted, earlier)
	if err != nil {
		t.Fatal(err)
	}
	return edited, changes
}

// A part is a line or block that the agent manages within a file. Applying the parts to content must give want, applying them again
// must change nothing, and removing them must restore content.
func TestPartsComeOnceAndLeaveNoTrace(t *testing.T) {
	for name, c := range map[string]struct {
		content, want string
		parts         []Part
	}{
		"added":         {"a\n", "a\nb\nc\n", []Part{{Line: "b"}, {Line: "c"}}},
		"already there": {"b\na\n", "b\na\n", []Part{{Line: "b"}}},
		"replacing":     {"#port 1\na\nport 2\nb\nport 2\n", "port 3\na\nb\n", []Part{{Line: "port 3", Match: port}}},
		"before":        {"a\nport 1\n", "a\nb\nc\nport 1\n", []Part{{Line: "b", Before: port}, {Line: "c", Before: port}}},
		"removed":       {"port 1\na\nport 2\nport 3\nb\n", "a\nb\nport 4\n", []Part{{Line: "port 4"}, {Match: port}}},
		"CRLF":          {"port 1\r\n", "port 2\r\nb\r\n", []Part{{Line: "port 2", Match: port}, {Line: "b"}}},
		"no newline":    {"a\nport 1", "a\nport 2", []Part{{Line: "port 2", Match: port}}},
		"block": {
			"a\n", "a\n; BEGIN provisionr m\nport 1\n; END provisionr m\n", []Part{{Block: "port 1\n", Marker: "m", Comment: ";"}, {Match: port}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, changes := mustEdit(t, c.content, nil, c.parts...)
			again, changes := mustEdit(t, got, changes, c.parts...)
			if got != c.want || again != c.want {
				t.Errorf("got %q and then %q, want %q", got, again, c.want)
			}
			// Undo must also work on the unedited content, which a crash before the write leaves.
			for _, from := range []string{got, c.content} {
				if back, _ := mustEdit(t, from, changes); back != c.content {
					t.Errorf("taken out of %q: got %q, want %q", from, back, c.content)
				}
			}
		})
	}
}

func TestChangedPartsKeepTheirOrderAmongOthersLines(t *testing.T) {
	edited, changes := mustEdit(t, "port 1\nlast", nil, Part{Line: "port 2", Match: port}, Part{Line: "a"}, Part{Block: "x"})
	edited, changes = mustEdit(t, edited+"theirs\n", changes, Part{Line: "port 3", Match: port}, Part{Line: "b"}, Part{Block: "y"})
	if want := "port 3\nlast\nb\n# BEGIN provisionr\ny\n# END provisionr\ntheirs\n"; edited != want {
		t.Errorf("got %q, want %q", edited, want)
	}
	if back, _ := mustEdit(t, edited, changes); back != "port 1\nlast\ntheirs\n" {
		t.Errorf("taken out: got %q, want the original and their line", back)
	}
}

// Safeguard: A file is not touched if the marks of its block are broken.
func TestBrokenMarksAreNotGuessedAt(t *testing.T) {
	const begin, end = "# BEGIN provisionr\n", "# END provisionr\n"
	for _, content := range []string{begin + "theirs\n", end, end + begin, begin + end + begin + end} {
		if got, _, err := Edit(content, []Part{{Block: "x"}}, nil); err == nil {
			t.Errorf("%q: got %q, want an error", content, got)
		}
	}
}

func FuzzEditIsSafeToRepeat(f *testing.F) {
	f.Add("#port 1\r\n\r\n# BEGIN provisionr\nx\n# END provisionr", "y\n")
	f.Fuzz(func(t *testing.T, content, block string) {
		wanted := []Part{{Line: "port 2", Match: port}, {Block: block}}
		once, changes, err := Edit(content, wanted, nil)
		if err != nil {
			return
		}
		if twice, _ := mustEdit(t, once, changes, wanted...); twice != once {
			t.Errorf("got %q, then %q", once, twice)
		}
	})
}
