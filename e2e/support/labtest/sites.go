//go:build linux

package labtest

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
)

// Serve makes a web site available to the test's machines under a DNS name. Each site has its own port, so that [Lab.Silence] can make
// a single site unreachable.
func (l *Lab) Serve(name string, port int, site http.Handler) {
	l.AddRecord(name + ". A " + l.address)
	server := &http.Server{Handler: site}
	go server.Serve(listen(l, net.Listen, "tcp4", fmt.Sprint(port)))
	l.t.Cleanup(func() { server.Close() })
}

// Silence drops all TCP and UDP packets to a port, so that clients time out, until restore is called.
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
