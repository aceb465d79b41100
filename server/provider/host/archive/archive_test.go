package archive

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

func TestOnlyProxyWorksWithoutSourcesAndMmdebstrap(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	a := Open(Config{
		CacheDir: t.TempDir(), AptDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		AllowHosts: func(host string) bool { return host == "127.0.0.1:2" },
	})
	// The proxy must still serve the repositories of machines with a custom image. Status 502 shows that it tried the allowed host.
	proxy, err := a.Proxy()
	if err != nil {
		t.Fatal(err)
	}
	for url, want := range map[string]int{
		"http://127.0.0.1:2/InRelease": http.StatusBadGateway, "http://127.0.0.1:3/InRelease": http.StatusForbidden,
	} {
		w := httptest.NewRecorder()
		proxy.ServeHTTP(w, httptest.NewRequest(http.MethodGet, url, nil))
		if w.Code != want {
			t.Errorf("%s: %d, want %d", url, w.Code, want)
		}
	}
	if _, err := a.Build(t.Context(), t.TempDir(), rootfs.Container(rootfs.Default())); !errs.Is(err, errs.Unsupported) {
		t.Errorf("Build returned %v, want an Unsupported error", err)
	}
}

func TestProxyAllowsOnlyConfiguredHosts(t *testing.T) {
	apt := t.TempDir()
	if err := os.WriteFile(filepath.Join(apt, "sources.list"), []byte("deb http://127.0.0.1:1/debian bookworm main\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a := Open(Config{
		CacheDir: t.TempDir(), AptDir: apt, Logger: slog.New(slog.DiscardHandler),
		AllowHosts: func(host string) bool { return host == "127.0.0.1:2" },
	})
	proxy, err := a.Proxy()
	if err != nil {
		t.Fatal(err)
	}
	for url, want := range map[string]int{
		// Nothing listens on these ports, so status 502 shows that the proxy tried to connect.
		"http://127.0.0.1:1/debian/InRelease": http.StatusBadGateway, "http://127.0.0.1:2/InRelease": http.StatusBadGateway,
		"http://127.0.0.1:3/InRelease": http.StatusForbidden,
	} {
		w := httptest.NewRecorder()
		proxy.ServeHTTP(w, httptest.NewRequest(http.MethodGet, url, nil))
		if w.Code != want {
			t.Errorf("%s: %d, want %d", url, w.Code, want)
		}
	}
	// Build reuses an existing root file system.
	ready := a.Builder(t.TempDir(), rootfs.Container(rootfs.Default()))
	if err := os.Mkdir(ready.Path(), 0o755); err != nil {
		t.Fatal(err)
	}
	if path, err := a.Build(t.Context(), ready.Dir, rootfs.Container(rootfs.Default())); err != nil || path != ready.Path() {
		t.Errorf("Build = %s, %v; want the existing %s", path, err, ready.Path())
	}
}

func TestUbuntuHostGetsTheBuildersMirror(t *testing.T) {
	need.Root(t)
	need.Program(t, "mmdebstrap")
	apt := t.TempDir()
	if err := os.WriteFile(filepath.Join(apt, "sources.list"), []byte("deb http://ubuntu.example/ubuntu noble main\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a := Open(Config{CacheDir: t.TempDir(), AptDir: apt})
	sources := a.Builder(t.TempDir(), rootfs.Container(rootfs.Default())).Sources
	if len(sources) == 0 || sources[0].URL.Path != "/debian" || sources[0].Suites[0] != "bookworm" {
		t.Errorf("the image would be built from %v (%v), want Debian's archive of bookworm", sources, a.err)
	}
}
