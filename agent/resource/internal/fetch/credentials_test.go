package fetch

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestCredentialsGoOnlyToTheirServer(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "" {
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	defer other.Close()
	private := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user == "ann" && password == "p@ss" {
			http.Redirect(w, r, other.URL, http.StatusFound)
		}
	}))
	defer private.Close()
	req, _ := http.NewRequest(http.MethodGet, "http://ann:p%40ss@"+private.Listener.Addr().String(), nil)
	resp, err := new(transport).do(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		t.Errorf("%s got the wrong credentials", resp.Request.URL.Host)
	}
}
