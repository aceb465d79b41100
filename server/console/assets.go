package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/docs/schema"
)

// editorScript is the manifest editor. `make editor` bundles it from editor/, and a binary that is built without make lacks it.
const editorScript = "assets/built/editor.js"

// asset is a style sheet, script, image or schema.
type asset struct {
	plain, gzipped []byte
	hash           string
}

// assets holds the assets by their path. Each is compressed when it is first asked for.
type assets map[string]func() asset

func loadAssets(files fs.FS) (assets, error) {
	all := assets{}
	add := func(path string, data []byte) {
		all[path] = sync.OnceValue(func() asset {
			var gzipped bytes.Buffer
			w := gzip.NewWriter(&gzipped)
			_, _ = w.Write(data) // A buffer does not fail.
			_ = w.Close()
			return asset{data, gzipped.Bytes(), fmt.Sprintf("%.8x", sha256.Sum256(data))}
		})
	}
	add("assets/manifest.schema.json", schema.JSON)
	return all, fs.WalkDir(files, "assets", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, path)
		add(path, data)
		return err
	})
}

// editorURL returns the URL of the editor's script, or "" if the binary was built without it.
func (all assets) editorURL() string {
	if all[editorScript] == nil {
		return ""
	}
	return "/" + editorScript
}

// ServeHTTP sends an asset, which the browser revalidates by its hash.
func (all assets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	load := all[strings.TrimPrefix(r.URL.Path, "/")]
	if load == nil {
		http.NotFound(w, r)
		return
	}
	a := load()
	body, tag := a.plain, a.hash
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		body, tag = a.gzipped, a.hash+"-gzip"
		w.Header().Set("Content-Encoding", "gzip")
	}
	w.Header().Set("ETag", `"`+tag+`"`)
	w.Header().Set("Vary", "Accept-Encoding")
	w.Header().Set("Cache-Control", "no-cache")
	http.ServeContent(w, r, r.URL.Path, time.Time{}, bytes.NewReader(body))
}

// serveTheme sends the user's chosen theme as a style sheet. The API reference needs it, because that page is the same for all users.
func serveTheme(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/css")
	if theme := cookie(r, themeCookie); theme == "light" || theme == "dark" {
		fmt.Fprintf(w, ":root { color-scheme: %s; }\n", theme)
	}
}
