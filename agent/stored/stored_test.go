package stored

import (
	"cmp"
	"crypto/sha256"
	"io"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

func TestDownload(t *testing.T) {
	digest := sha256.Sum256([]byte("content"))
	// serve returns a fake server that sends content from the requested offset, and then returns the error end.
	serve := func(content string, end error) Source {
		return func(offset int64, w io.Writer) error {
			_, err := io.WriteString(w, content[offset:])
			return cmp.Or(err, end)
		}
	}
	down, lost := errs.New(errs.Unavailable, "down"), errs.New(errs.NotFound, "lost")
	for name, c := range map[string]struct {
		sources []Source
		want    errs.Kind
	}{
		"the next server continues": {[]Source{serve("con", down), serve("content", nil)}, ""},
		"other content is refused":  {[]Source{serve("contest", nil)}, errs.Unavailable},
		// NotFound is returned because it tells the user more than the outages before and after it.
		"a refusal outweighs an outage": {[]Source{serve("", down), serve("", lost), serve("", down)}, errs.NotFound},
	} {
		var got strings.Builder
		if err := Download(digest[:], &got, c.sources); errs.KindOf(err) != c.want || err == nil && got.String() != "content" {
			t.Errorf("%s: got %q, error %v; want error kind %q", name, &got, err, c.want)
		}
	}
}
