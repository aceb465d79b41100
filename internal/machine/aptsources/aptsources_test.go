package aptsources

import (
	"testing"
)

func TestTabsSeparateFields(t *testing.T) {
	got := Parse("sources.list", "deb\thttp://mirror/debian\tbookworm\tmain\n")
	if len(got) != 1 || !got[0].Has("http://mirror/debian", "bookworm") {
		t.Errorf("got %+v, want one entry for bookworm", got)
	}
}
