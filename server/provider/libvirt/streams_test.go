//go:build machine

package main

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
)

// testInterrupted ends connections in the middle of a call that follows downloads, as an interrupted launch does. libvirtd must survive.
// Its crash over an unfinished download is a race, so the test takes many rounds and varies the moment.
func (h *host) testInterrupted(t *testing.T) {
	image := libvirt.StorageVol{Pool: h.pool.Name, Name: blankImage}
	for round := range 3000 {
		conn, err := net.Dial("unix", h.Socket)
		check(t, err)
		api := libvirt.NewWithDialer(dialers.NewAlreadyConnected(&streamConn{Conn: conn}))
		check(t, api.ConnectToURI(libvirt.QEMUSystem))
		for range 2 {
			check(t, api.StorageVolDownload(image, io.Discard, 0, headerLength, 0))
		}
		time.AfterFunc(time.Duration(round%20)*20*time.Microsecond, func() { conn.Close() })
		for err == nil {
			_, _, _, err = api.StorageVolGetInfo(image)
		}
	}
}
