package mask

import (
	"encoding/base64"
	"io"
	"strings"
	"testing"
)

func exampleSecrets() Set {
	s := Set{}
	s.Add("short", "hunter2\n")
	s.Add("long", "hunter2 & it's \"more\"")
	s.Add("key", "{\n  line one\r\n  line two\n}")
	s.Add("padded", "c2VjcmV0cw==\nc2Vjcm_0c3M=\nVERBOSE=\nDebug=\nLOG_LEVEL=\nONSWG4TFORZXG4Y=\npa55word=")
	s.Add("word", "word")
	return s
}

func TestReplace(t *testing.T) {
	for text, want := range map[string]string{
		"a hunter2, a hunter":           "a [secret short], a hunter",
		`hunter2 & it's "more"`:         "[secret long]",
		`hunter2 & it'\''s "more"`:      "[secret long]",
		`hunter2 & it's \"more\"`:       "[secret long]",
		`hunter2\ \&\ it\'s\ \"more\"`:  "[secret long]",
		`hunter2 & it'"'"'s "more"`:     "[secret long]",
		"hunter2+%26+it%27s+%22more%22": "[secret long]",
		"{\nline one\nline two}":        "{\n[secret key]\n[secret key]}",
		`no "c2VjcmV0cw"`:               `no "[secret padded]"`,
		"VERBOSE Debug c2Vjcm_0c3M":     "VERBOSE Debug [secret padded]",
		"LOG_LEVEL ONSWG4TFORZXG4Y":     "LOG_LEVEL [secret padded]",
		"pa55word":                      "[secret padded]",
		"aHVudGVyMgo=":                  "[secret short]",
		"word [secret word]":            "[secret word] [secret word]",
	} {
		if got := exampleSecrets().Replace(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestBase64AtEveryAlignment(t *testing.T) {
	for _, user := range []string{"a:", "ab:", "abc:"} {
		if got := exampleSecrets().Replace(base64.StdEncoding.EncodeToString([]byte(user + "hunter2!"))); !strings.Contains(got, "[secret short]") {
			t.Errorf("after %q: got %q, want it masked", user, got)
		}
	}
}

func TestWriterBuffersOnlyAPossibleSecret(t *testing.T) {
	var out strings.Builder
	if _, err := io.WriteString(exampleSecrets().Writer(&out), "Continue? hunt"); err != nil || out.String() != "Continue? " {
		t.Errorf("got %q, %v; want the prompt", &out, err)
	}
}

func FuzzSplitMakesNoDifference(f *testing.F) {
	f.Add("a hunter2 & it's \"more\" hunter2 line one", "hunt", uint8(0))
	f.Fuzz(func(t *testing.T, text, secret string, size uint8) {
		s := exampleSecrets()
		s.Add("any", secret)
		var out strings.Builder
		w := s.Writer(&out)
		for rest := text; rest != ""; {
			n := min(len(rest), int(size)+1)
			_, _ = io.WriteString(w, rest[:n])
			rest = rest[n:]
		}
		if err := w.Close(); err != nil || out.String() != s.Replace(text) {
			t.Errorf("got %q, %v; want %q", &out, err, s.Replace(text))
		}
	})
}
