package fold

import (
	"strings"
	"testing"
)

func TestUnfold(t *testing.T) {
	// An empty expectation means that Unfold must return an error.
	for text, want := range map[string]string{
		"web": "web", "db-1,web-[1-3,7],pool/x": "db-1 web-1 web-2 web-3 web-7 pool/x",
		"": "", "a,": "", ",a": "", "a-[]": "", "a-[1": "", "a-[3-1]": "", "a-[x]": "", "a-[1]b": "", "[1]": "", "a-[1-10001]": "",
	} {
		names, err := Unfold(text)
		if got := strings.Join(names, " "); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}
