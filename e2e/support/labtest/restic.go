package labtest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// Restic returns a backup repository in memory. It speaks version 1 of restic's REST protocol.
func Restic() http.Handler {
	var mu sync.Mutex
	files := map[string][]byte{}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		switch content, exists := files[r.URL.Path]; {
		case err != nil:
			http.Error(w, err.Error(), http.StatusBadRequest)
		case r.Method == http.MethodPost:
			files[r.URL.Path] = body
		case r.Method == http.MethodDelete:
			delete(files, r.URL.Path)
		case strings.HasSuffix(r.URL.Path, "/"):
			names := []string{}
			for path := range files {
				if name, ok := strings.CutPrefix(path, r.URL.Path); ok {
					names = append(names, name)
				}
			}
			_ = json.NewEncoder(w).Encode(names) // A client that gets no response retries.
		case exists:
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
		default:
			http.NotFound(w, r)
		}
	})
}
