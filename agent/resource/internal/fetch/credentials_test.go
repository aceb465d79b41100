package fetch

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The private server redirects only if it gets the credentials. The other server responds 204 only if it gets neither them nor a
// Referer.
func TestCredentialsGoOnlyToTheirServer(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "" && r.Referer() == "" {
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
	resp, err := newRoute("", nil).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		t.Errorf("%s got the wrong credentials", resp.Request.URL.Host)
	}
}

func TestErrorsContainNoCredentials(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/round?signature=hunter2", http.StatusFound)
	}))
	defer s.Close()
	c, err := New(nil)
	if err != nil {
		t.Fatal(err)
	}
	at := s.Listener.Addr().String()
	_, fetching := c.Bytes(t.Context(), []string{"http://ann:hunter2@" + at + "/?signature=hunter2", "http://ann:hunter2@" + at + "/%zz"}, nil, 1)
	_, configuring := New(&agentv1.MachineComponent{HttpProxy: "http://ann:hunter2@" + at + "/%zz"})
	for _, err := range []error{fetching, configuring} {
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want an error without the secret", err)
		}
	}
}
