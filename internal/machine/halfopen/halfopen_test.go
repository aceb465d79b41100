//go:build linux

package halfopen

import (
	"net"
	"testing"
)

func TestServiceDoesNotSeeTheConnection(t *testing.T) {
	service, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	probe, err := Dial(t.Context(), "tcp", service.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	probe.Close()
	client, err := net.Dial("tcp", service.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	first, err := service.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if got, want := first.RemoteAddr().String(), client.LocalAddr().String(); got != want {
		t.Errorf("the service's first connection is from %s, want the client at %s", got, want)
	}
}
