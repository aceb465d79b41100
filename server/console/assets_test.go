package console

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"testing"
	"testing/fstest"

	"github.com/provisionr/provisionr/docs/schema"
)

func TestEditorIsOfferedOnlyIfItWasBundled(t *testing.T) {
	for file, want := range map[string]string{"assets/console.js": "", "assets/built/editor.js": "/assets/built/editor.js"} {
		all, err := loadAssets(fstest.MapFS{file: {}})
		if got := all.editorURL(); err != nil || got != want {
			t.Errorf("with %s: got %q and %v, want %q", file, got, err, want)
		}
	}
}

func TestSchemaIsServedCompressed(t *testing.T) {
	w := newFixture(t).send("GET", "/assets/manifest.schema.json", "Accept-Encoding", "gzip, br")
	if got := w.Header().Get("Content-Type") + " " + w.Header().Get("Content-Encoding"); got != "application/json gzip" {
		t.Fatalf("got %q, want application/json gzip", got)
	}
	r, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, schema.JSON) {
		t.Errorf("got %d bytes and %v, want the schema's %d", len(got), err, len(schema.JSON))
	}
}

func TestThemeSheetFollowsThePreference(t *testing.T) {
	for theme, want := range map[string]string{"dark": ":root { color-scheme: dark; }\n", "system": "", "evil": ""} {
		w := newFixture(t).send("GET", "/assets/theme.css", "Cookie", "__Host-provisionr-theme="+theme)
		if got := w.Body.String(); w.Code != http.StatusOK || got != want {
			t.Errorf("%s: got status %d and %q, want %q", theme, w.Code, got, want)
		}
	}
}
