package local

import (
	"io"
	"strings"
	"testing"
)

func TestNamesFit(t *testing.T) {
	p := &Provider{config: Config{ClusterID: "a-cluster"}}
	if link := p.linkName("m-aaaaaaaaaaaaaaaa"); len(link) > 15 {
		t.Errorf("interface name = %q, want at most 15 characters", link)
	}
}

func TestLimitedBufferDropsExcess(t *testing.T) {
	b := limitedBuffer{limit: 5}
	for range 3 {
		if n, err := b.Write([]byte("abc")); n != 3 || err != nil {
			t.Fatalf("Write = %d, %v; want 3, nil", n, err)
		}
	}
	if b.buf.String() != "abcab" {
		t.Errorf("buffer = %q, want abcab", b.buf.String())
	}
}

// os/exec fills Stdout with io.Copy, which prefers a writer's ReadFrom method to Write.
func TestLimitedBufferLimitsACopy(t *testing.T) {
	b := limitedBuffer{limit: 5}
	if _, err := io.CopyN(&b, strings.NewReader("abcabcabc"), 9); err != nil || b.buf.String() != "abcab" {
		t.Errorf("buffer = %q, %v; want abcab", b.buf.String(), err)
	}
}
