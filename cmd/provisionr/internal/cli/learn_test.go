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

// TestTheOnlyServerOfTheContextIsGone: a command that ran before has learned of the others, and the context file is as it was.
func TestTheOnlyServerOfTheContextIsGone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config.yaml")
	t.Setenv("PROVISIONR_CONFIG", path)
	f := newFake(t)
	f.addContext(t, path)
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
		var out, talk bytes.Buffer
		root := cli.New(render.Streams{In: strings.NewReader(""), Out: &out, Err: &talk})
		root.SetArgs([]string{"cluster", "info"})
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Fatalf("%v\n%s", err, talk.String())
		}
	}
	run()
	f.servers = append(f.servers, f.address) // It joins a moment later.
	run()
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
