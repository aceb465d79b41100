package agent

import (
	"net"
	"testing"
)

func TestProbeTellsOpenFromRefused(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := uint32(silent.Addr().(*net.TCPAddr).Port)
	const connectOnly = true // The listener sends no greeting, so do not wait for one.
	if r := probeTCPPort(t.Context(), "127.0.0.1", port, connectOnly); r.Address == "" || r.Error != "" || r.Refused {
		t.Errorf("got %v, want a connection", r)
	}
	silent.Close()
	if r := probeTCPPort(t.Context(), "127.0.0.1", port, connectOnly); r.Address != "" || !r.Refused {
		t.Errorf("got %v, want it refused", r)
	}
}
