package rest

import (
	"net/http"
	"strings"

	"github.com/provisionr/provisionr/server/access/auth"
)

func accepts(r *http.Request, media string) bool {
	return strings.Contains(strings.Join(r.Header.Values("Accept"), ","), media)
}

// negotiateProblems changes the Content-Type of errors from application/problem+json to application/json for clients that accept only
// the latter, such as those generated from the Swagger 2 document. The body is the same.
func negotiateProblems(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if accepts(r, "application/json") && !accepts(r, auth.ProblemJSON) {
			w = plainProblems{w}
		}
		next.ServeHTTP(w, r)
	})
}

type plainProblems struct{ http.ResponseWriter }

func (w plainProblems) WriteHeader(status int) {
	if w.Header().Get("Content-Type") == auth.ProblemJSON {
		w.Header().Set("Content-Type", "application/json")
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets streams flush.
func (w plainProblems) Unwrap() http.ResponseWriter { return w.ResponseWriter }
