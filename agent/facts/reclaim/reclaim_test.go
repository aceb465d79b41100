package reclaim

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

var end = time.Date(2031, 9, 18, 8, 22, 0, 0, time.UTC)

// mock starts a fake of the three clouds' metadata services, which requires the same headers. It returns the notice on the second poll,
// and counts the polls in asked.
func mock(t *testing.T) (url string, asked *atomic.Int32) {
	asked = new(atomic.Int32)
	var tokens atomic.Int32
	mux := http.NewServeMux()
	handle := func(pattern, header string, serve http.HandlerFunc) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get(header) == "" {
				t.Errorf("%s lacks the header %s", r.URL, header)
			}
			serve(w, r)
		})
	}
	handle("PUT /latest/api/token", "X-aws-ec2-metadata-token-ttl-seconds", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "token-", tokens.Add(1))
	})
	handle("GET /latest/meta-data/spot/instance-action", "X-aws-ec2-metadata-token", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("X-aws-ec2-metadata-token") != "token-2": // The first has expired.
			w.WriteHeader(http.StatusUnauthorized)
		case asked.Add(1) == 1:
			w.WriteHeader(http.StatusNotFound)
		default:
			fmt.Fprint(w, `{"action": "terminate", "time": "2031-09-18T08:22:00Z"}`)
		}
	})
	handle("GET /computeMetadata/v1/instance/preempted", "Metadata-Flavor", func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if w.Header().Set("ETag", "e1"); r.FormValue("wait_for_change") == "true" && r.FormValue("last_etag") == "e1" {
			fmt.Fprint(w, "TRUE")
		} else {
			fmt.Fprint(w, "FALSE")
		}
	})
	handle("GET /metadata/instance/compute/name", "Metadata", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "m-own") })
	handle("GET /metadata/scheduledevents", "Metadata", func(w http.ResponseWriter, _ *http.Request) {
		events := `{"EventType": "Freeze", "Resources": ["m-own"]}, {"EventType": "Preempt", "Resources": ["m-other"]}`
		if asked.Add(1) > 1 {
			events += `, {"EventType": "Preempt", "Resources": ["m-own"], "NotBefore": "Thu, 18 Sep 2031 08:22:00 GMT"}`
		}
		fmt.Fprintf(w, `{"DocumentIncarnation": 2, "Events": [%s]}`, events)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL, asked
}

// Await polls until the cloud announces that it will reclaim the spot machine. AWS and Azure say when; GCE does not, so its time is 0.
func TestAwaitReturnsEachCloudsNotice(t *testing.T) {
	for kind, want := range map[string]int64{"aws": end.Unix(), "gce": 0, "azure": end.Unix()} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			url, asked := mock(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			got := Service{URL: url, Logger: slog.New(slog.DiscardHandler)}.Await(ctx, kind)
			if got == nil || got.GetAt() != want || asked.Load() != 2 {
				t.Errorf("got %v after %d questions, want a notice for %d after 2", got, asked.Load(), want)
			}
		})
	}
}

func TestOtherCloudsAreNotAsked(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got a request for %s", r.URL) }))
	defer server.Close()
	if got := (Service{URL: server.URL}).Await(t.Context(), "hetzner"); got != nil {
		t.Errorf("got %v, want no notice", got)
	}
}

func TestOtherAnswersAreNoNotice(t *testing.T) {
	elsewhere, asked := mock(t)
	for name, serve := range map[string]http.HandlerFunc{
		"an error":   func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "TRUE", http.StatusServiceUnavailable) },
		"a page":     func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") },
		"no content": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") },
		"a redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, elsewhere+r.URL.String(), http.StatusTemporaryRedirect)
		},
	} {
		server := httptest.NewServer(serve)
		for _, cloud := range []source{&ec2{}, &gce{}, &azure{}} {
			if got, _ := cloud.ask(t.Context(), &client{url: server.URL}); got != nil || asked.Load() > 0 {
				t.Errorf("%s at %T: got %v and %d questions elsewhere, want neither", name, cloud, got, asked.Load())
			}
		}
		server.Close()
	}
}

func FuzzAnswers(f *testing.F) {
	f.Add([]byte(`{"action": "stop", "time": "1901-09-18T08:22:00Z"}`))
	f.Add([]byte(`{"Events": [{"EventType": "Preempt", "Resources": ["m"], "NotBefore": ""}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if got, err := instanceAction(body); got.GetAt() < 0 || (got == nil) == (err == nil) {
			t.Errorf("got %v and %v", got, err)
		}
		if got, err := preemption(body, "m"); got.GetAt() < 0 || got != nil && err != nil {
			t.Errorf("got %v and %v", got, err)
		}
	})
}
