//go:build linux

package labtest

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
)

// Serve publishes a name and serves a web site on a port of its own, so that [Lab.Silence] can take that site alone away.
func (l *Lab) Serve(name string, port int, site http.Handler) {
	l.AddRecord(name + ". A " + l.address)
	server := &http.Server{Handler: site}
	go server.Serve(listen(l, net.Listen, "tcp4", fmt.Sprint(port)))
	l.t.Cleanup(func() { server.Close() })
}

// Silence drops all packets to a TCP and UDP port of the lab, so that its clients wait until they give up.
func (l *Lab) Silence(port int) (restore func()) {
	table := fmt.Sprint("table ip silence", port)
	l.nft(fmt.Sprintf("%s { chain input { type filter hook input priority 0; meta l4proto { tcp, udp } th dport %d drop; }; }", table, port))
	return func() { l.nft("delete " + table) }
}

func (l *Lab) nft(command string) {
	cmd := exec.Command("nsenter", "--net=/proc/self/fd/3", "nft", command)
	cmd.ExtraFiles = []*os.File{l.namespace}
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Errorf("cannot change the lab's firewall: %v\n%s", err, out)
	}
}
