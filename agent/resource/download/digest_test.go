package download

import (
	"crypto/sha512"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A download may be identified by SHA-512 instead of SHA-256. Wrong content is rejected, a second URL with the right content is used,
// and a later edit of the file is detected.
func TestSHA512(t *testing.T) {
	h, _, _ := hosttest.New(t)
	s, digest := newSite(t, map[string][]byte{"/good": []byte("tool"), "/bad": []byte("other")}), sha512.Sum512([]byte("tool"))
	want := &agentv1.Download{Path: "/opt/tool", Urls: []string{s.URL + "/bad"}, Sha512: digest[:]}
	d := newDownload(t, &h, want)
	if err := d.Apply(t.Context()); err == nil || !strings.Contains(err.Error(), "its SHA-512 is") {
		t.Fatalf("Apply with wrong content = %v, want a hash mismatch", err)
	}
	want.Urls = append(want.Urls, s.URL+"/good")
	if err := d.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if diff, err := d.Check(t.Context()); err != nil || !diff.Empty() {
		t.Errorf("afterwards: %q, %v; want no difference", diff.Diff, err)
	}
	hosttest.Write(t, h, "/opt/tool", "drifted")
	if diff, err := d.Check(t.Context()); err != nil || !strings.Contains(diff.Diff, "+sha512 ") {
		t.Errorf("drift: %q, %v; want a different SHA-512", diff.Diff, err)
	}
}
