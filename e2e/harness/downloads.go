//go:build machine

package harness

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// DebianMirror returns the URL of this host's Debian archive. The package proxy lets machines use no other.
func DebianMirror(t testing.TB) string {
	t.Helper()
	sources, err := rootfs.ReadSources(os.DirFS("/etc/apt"))
	if err == nil {
		sources, err = rootfs.SourcesOf(sources, rootfs.Default())
	}
	i := slices.IndexFunc(sources, func(s rootfs.Source) bool { return slices.Contains(s.Suites, rootfs.Default().Codename) })
	if i < 0 {
		t.Fatalf("cannot find Debian's archive in this host's apt sources: %v", err)
	}
	return sources[i].URL.String()
}

// ServeDownloads serves a keyring (archive.gpg), a script (hello) and an archive (app.tar.gz) on port 8099 of the machines' gateway. It
// returns their SHA-256 sums by file name.
func ServeDownloads(t *testing.T, gateway string) map[string]string {
	t.Helper()
	key, err := os.ReadFile("/usr/share/keyrings/debian-archive-keyring.gpg")
	if err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	packed := gzip.NewWriter(&archive)
	w := tar.NewWriter(packed)
	for name, content := range map[string]string{"app-1/bin/app": "#!/bin/sh\necho app\n", "app-1/README": "read me\n"} {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content)), Typeflag: tar.TypeReg}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := packed.Close(); err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"archive.gpg": key, "hello": []byte("#!/bin/sh\necho hello\n"), "app.tar.gz": archive.Bytes()}
	mux, sums := http.NewServeMux(), map[string]string{}
	for name, content := range files {
		sums[name] = fmt.Sprintf("%x", sha256.Sum256(content))
		mux.HandleFunc("/"+name, func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
		})
	}
	l, err := net.Listen("tcp", gateway+":8099")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	done := make(chan error, 1)
	go func() { done <- server.Serve(l) }()
	t.Cleanup(func() {
		_ = server.Close()
		if err := <-done; err != http.ErrServerClosed {
			t.Errorf("the test's server: %v", err)
		}
	})
	return sums
}
