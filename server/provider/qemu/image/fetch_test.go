package image

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

func source(url string, content []byte) Source {
	sum := sha256.Sum256(content)
	return Source{URL: url, SHA256: hex.EncodeToString(sum[:])}
}

// fetch downloads and verifies a source as Ensure does, but skips the inspection with qemu-img. It returns the content.
func fetch(t *testing.T, f *Fetcher, s Source) (string, error) {
	t.Helper()
	if err := os.MkdirAll(f.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	part := filepath.Join(f.Dir, s.SHA256+".part")
	if err := f.fetch(t.Context(), s, part); err != nil {
		return "", err
	}
	data, err := os.ReadFile(part)
	return string(data), err
}

func TestFetchByPath(t *testing.T) {
	content := []byte("a disk")
	path := filepath.Join(t.TempDir(), "x.img")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f := &Fetcher{Dir: t.TempDir()}
	if got, err := fetch(t, f, source(path, content)); got != "a disk" || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, content)
	}
	wrong := source(path, []byte("another"))
	if _, err := fetch(t, f, wrong); !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), wrong.SHA256) {
		t.Errorf("a wrong hash: got %v, want an Invalid error with the expected hash", err)
	}
	if _, err := os.Stat(filepath.Join(f.Dir, wrong.SHA256+".part")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the download with the wrong hash was not removed: %v", err)
	}
	if _, err := fetch(t, f, source("/nonexistent/disk", content)); !errs.Is(err, errs.Invalid) {
		t.Errorf("an absent file: got %v, want Invalid", err)
	}
	if _, err := fetch(t, &Fetcher{Dir: t.TempDir(), MaxBytes: 3}, source(path, content)); !errs.Is(err, errs.Invalid) {
		t.Errorf("a file over MaxBytes: got %v, want Invalid", err)
	}
}

func TestOversizedImageIsNotKept(t *testing.T) {
	content, path := []byte("a disk"), filepath.Join(t.TempDir(), "x.img")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f := &Fetcher{Dir: t.TempDir(), MaxBytes: 3}
	if _, err := f.Ensure(t.Context(), source(path, content)); !errs.Is(err, errs.Invalid) {
		t.Errorf("got %v, want it refused", err)
	}
	if left, err := os.ReadDir(f.Dir); len(left) > 0 || err != nil {
		t.Errorf("the cache contains %v, %v; want it empty", left, err)
	}
}

// After a truncated response, the next fetch requests the rest. It succeeds whether or not the server supports ranges.
func TestFetchResumes(t *testing.T) {
	content := []byte(strings.Repeat("0123456789", 1000))
	for _, supportsRanges := range []bool{true, false} {
		var rangeHeaders []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			rangeHeaders = append(rangeHeaders, r.Header.Get("Range"))
			if len(rangeHeaders) == 1 {
				w.Header().Set("Content-Length", fmt.Sprint(len(content)))
				_, _ = w.Write(content[:4000]) // it is cut off here
				return
			}
			if !supportsRanges {
				r.Header.Del("Range")
			}
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(string(content)))
		}))
		f := &Fetcher{Dir: t.TempDir()}
		s := source(server.URL+"/x.qcow2?token=secret", content)
		if _, err := fetch(t, f, s); !errs.Is(err, errs.Unavailable) || strings.Contains(err.Error(), "secret") {
			t.Errorf("a truncated response: got %v, want Unavailable without the URL's token", err)
		}
		if got, err := fetch(t, f, s); got != string(content) || err != nil {
			t.Errorf("got %d bytes, %v; want the whole image", len(got), err)
		}
		if len(rangeHeaders) != 2 || rangeHeaders[0] != "" || rangeHeaders[1] != "bytes=4000-" {
			t.Errorf("Range headers = %q, want none and then bytes=4000-", rangeHeaders)
		}
		// The download is complete, so the third request asks for a range beyond the end.
		if got, err := fetch(t, f, s); got != string(content) || err != nil {
			t.Errorf("got %d bytes the third time, %v; want the whole image", len(got), err)
		}
		server.Close()
	}
}

func TestFetchRefused(t *testing.T) {
	status := http.StatusNotFound
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
	f := &Fetcher{Dir: t.TempDir()}
	s := source(server.URL+"/x", []byte("x"))
	if _, err := fetch(t, f, s); !errs.Is(err, errs.Invalid) {
		t.Errorf("status 404: got %v, want Invalid", err)
	}
	status = http.StatusServiceUnavailable
	if _, err := fetch(t, f, s); !errs.Is(err, errs.Unavailable) {
		t.Errorf("status 503: got %v, want Unavailable", err)
	}
	server.Close()
	if _, err := fetch(t, f, s); !errs.Is(err, errs.Unavailable) {
		t.Errorf("no server: got %v, want Unavailable", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Ensure(ctx, s); err == nil {
		t.Error("with a cancelled context it succeeded")
	}
}

func TestClosingBodyCancelsRequest(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	w := &watchedBody{ReadCloser: io.NopCloser(strings.NewReader("x")), watchdog: time.AfterFunc(time.Hour, func() {}), cancel: cancel}
	if _, err := w.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	if err := w.Close(); err != nil || ctx.Err() == nil {
		t.Errorf("Close = %v, want nil and a cancelled request", err)
	}
}

func TestToolsAreNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if err := Tools(); !errs.Is(err, errs.Unsupported) || !strings.Contains(errs.HintOf(err), "qemu-system-x86 qemu-utils xorriso") {
		t.Errorf("without programs: got %v with the hint %q, want Unsupported with the packages to install", err, errs.HintOf(err))
	}
	if _, err := Run(t.Context(), "qemu-img", "info"); !errs.Is(err, errs.Unsupported) {
		t.Errorf("without qemu-img: got %v, want Unsupported", err)
	}
}

func TestMalformedURLIsNotQuoted(t *testing.T) {
	for _, address := range []string{"http://user:hush%zz@127.0.0.1/x", "http://user:hush/hush@127.0.0.1/x"} {
		_, err := fetch(t, &Fetcher{Dir: t.TempDir()}, source(address, nil))
		if !errs.Is(err, errs.Invalid) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v, want Invalid without the password", address, err)
		}
	}
}
