package mask

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func digestsOf(sets ...Set) *Digests {
	var d Digests
	for _, s := range sets {
		d.Add(s)
	}
	return &d
}

// Digests mask whatever their values would, however the stream is split.
func TestDigestsMaskLikeValues(t *testing.T) {
	values := exampleSecrets()
	finder := digestsOf(values).Finder()
	words := rapid.SampledFrom([]string{"hunter2", "hunter", ` & it's "more"`, "line one", "\n", " ", "aHVudGVyMg==", "104,117,110,116,101,114,50"})
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOf(words).Draw(t, "words"), "")
		var got strings.Builder
		w := Set{}.Writer(&got)
		w.IncludeEarlier(finder)
		for rest := text; rest != ""; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "piece")
			w.Write([]byte(rest[:n]))
			rest = rest[n:]
		}
		w.Close()
		if want := values.ForJournal().Replace(text); got.String() != want {
			t.Errorf("%q became %q, want %q", text, &got, want)
		}
	})
}

func TestLongestOfPresentAndEarlierSecretIsMasked(t *testing.T) {
	short, long := Set{}, Set{}
	short.Add("db", "password")
	long.Add("db", "password-2")
	for _, m := range []Masker{{short, digestsOf(long).Finder()}, {long, digestsOf(short).Finder()}} {
		if got := m.Replace("password-2, password"); got != "[secret db], [secret db]" {
			t.Errorf("got %q", got)
		}
	}
}

func TestWholeLinesAreNotHeldBack(t *testing.T) {
	var got strings.Builder
	w := Set{}.Writer(&got)
	w.IncludeEarlier(digestsOf(exampleSecrets()).Finder())
	if w.Write([]byte("a hunter2\nhun")); got.String() != "a [secret short]\n" {
		t.Errorf("got %q", &got)
	}
}

func TestDigestsHoldNoValue(t *testing.T) {
	s := Set{}
	s.Add("db", "correct horse")
	stored, err := json.Marshal(digestsOf(s))
	if err != nil || s.Replace(string(stored)) != string(stored) {
		t.Errorf("stored %s, %v", stored, err)
	}
}

func TestOldestDigestsAreDropped(t *testing.T) {
	many := Set{}
	for i := range MaxDigests {
		many[fmt.Sprint("line ", i)] = "[secret many]"
	}
	d := digestsOf(Set{"oldest": "[secret a]"}, many, Set{"newest": "[secret b]"})
	if got := (Masker{Earlier: d.Finder()}).Replace("oldest newest"); got != "oldest [secret b]" || len(d.Texts) != MaxDigests {
		t.Errorf("got %q from %d digests", got, len(d.Texts))
	}
}
