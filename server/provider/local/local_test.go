package local

import (
	"io"
	"strings"
	"testing"
)

func TestNamesFit(t *testing.T) {
	p := &Provider{config: Config{ClusterID: "a-cluster"}}
	if link := p.linkName("m-aaaaaaaaaaaaaaaa"); len(link) > 15 {
		t.Errorf("interface name %q", link)
	}
}

func TestBounded(t *testing.T) {
	b := bounded{limit: 5}
	for range 3 {
		if n, err := b.Write([]byte("abc")); n != 3 || err != nil {
			t.Fatal(n, err)
		}
	}
	if b.buf.String() != "abcab" {
		t.Errorf("kept %q", b.buf.String())
	}
}

// os/exec fills Stdout with io.Copy, which prefers a writer's ReadFrom method to Write.
func TestBoundedLimitsACopy(t *testing.T) {
	b := bounded{limit: 5}
	if _, err := io.CopyN(&b, strings.NewReader("abcabcabc"), 9); err != nil || b.buf.String() != "abcab" {
		t.Errorf("kept %q: %v", b.buf.String(), err)
	}
}
