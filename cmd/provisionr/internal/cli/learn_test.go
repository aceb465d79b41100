package cli_test

import (
	"bytes"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/api/contexts"
)

// The CLI caches the server addresses that the cluster reports. It can therefore still connect after the only server listed in the
// context has stopped, and it does not have to change the context file.
func TestTheOnlyServerOfTheContextIsGone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config.yaml")
	t.Setenv("PROVISIONR_CONFIG", path)
	f := newFake(t)
	f.addContext(t, path)
	// The context lists a single server: a proxy to the fake, which the test can close.
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	forwarded := make(chan struct{})
	go func() {
		defer close(forwarded)
		forward(first, f.address)
	}()
	file, err := contexts.Load(path)
	if err != nil {
		t.Fatal(err)
	}
	file.Contexts[0].Servers = []string{first.Addr().String()}
	if err := file.Save(path); err != nil {
		t.Fatal(err)
	}
	f.servers = []string{first.Addr().String()}
	run := func() {
		t.Helper()
		var out, stderr bytes.Buffer
		root := cli.New(render.Streams{In: strings.NewReader(""), Out: &out, Err: &stderr})
		root.SetArgs([]string{"cluster", "info"})
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Fatalf("cluster info failed: %v\n%s", err, stderr.String())
		}
	}
	run()
	f.servers = append(f.servers, f.address) // A second server joins, and the next command learns its address.
	run()
	// After the first server stops, the command must use the second.
	first.Close()
	<-forwarded
	run()
	if file, err = contexts.Load(path); err != nil || len(file.Contexts[0].Servers) != 1 {
		t.Errorf("the context file was changed: %v, %v", file.Contexts[0], err)
	}
}

// forward passes connections on to an address until the listener is closed.
func forward(l net.Listener, to string) {
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", to)
		if err != nil {
			in.Close()
			continue
		}
		go func() { _, _ = io.Copy(out, in); out.Close() }()
		go func() { _, _ = io.Copy(in, out); in.Close() }()
	}
}
