package main

import (
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/plugin"
)

func TestWrongSettings(t *testing.T) {
	for wantErr, settings := range map[string]map[string]string{
		"set the setting uri":  {},
		"nearest: storagePool": {"storagepool": "x"},
		"is not a number":      {"memoryMib": "64G"},
		"qemu+tls://HOST":      {"uri": "qemu+tcp://host.invalid/system"},
		"remove the password":  {"uri": "qemu+ssh://ops:hunter2@host.invalid/system"},
		"must name a host":     {"uri": "qemu://host.invalid/system"},
		"names no user":        {"uri": "qemu+ssh://host.invalid/system"},
		`"no_verify"`:          {"uri": "qemu+tls://host.invalid/system?no_verify=1"},
	} {
		_, err := open(plugin.Config{Settings: settings})
		if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), wantErr) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: got %v, want a refusal with %q", settings, err, wantErr)
		}
	}
}

func TestUnsupportedWishes(t *testing.T) {
	for want, w := range map[string]*provisionrv1.Wish{
		"":                  {Placement: &provisionrv1.Placement{Spread: new(true)}, Hardware: &provisionrv1.Hardware{Architecture: "amd64"}},
		"spot":              {Spot: &provisionrv1.Spot{}},
		"placement":         {Placement: &provisionrv1.Placement{PublicAddress: true}},
		"hardware.rootDisk": {Hardware: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Keep: true}}},
		"an option of":      {Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1, Encrypted: true}}}},
	} {
		got := unsupportedField(w)
		wronglyRejected := want == "" && got != ""
		if !strings.HasPrefix(got, want) || wronglyRejected {
			t.Errorf("%v: got %q, want %q", w, got, want)
		}
	}
}

func TestNetworkStaysClearOfDHCP(t *testing.T) {
	var described libvirtxml.Network
	if err := described.Unmarshal(`<network><ip address='10.0.0.129' prefix='24'><dhcp>
		<range start='10.0.0.2' end='10.0.0.127'/><host mac='52:54:00:00:00:01' ip='10.0.0.200'/></dhcp></ip></network>`); err != nil {
		t.Fatal(err)
	}
	for cidr, wantErr := range map[string]string{
		"10.0.0.128/26": "", "10.0.0.128/25": "gives 10.0.0.200", "10.0.0.0/24": "gives 10.0.0.2 to", "10.1.0.0/24": "must contain",
	} {
		n := network{spec: &provisionrv1.NetworkSpec{}}
		switch err := n.fillFromHost(described, netip.MustParsePrefix(cidr)); {
		case wantErr != "":
			if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), wantErr) {
				t.Errorf("%s: got %v, want a refusal with %q", cidr, err, wantErr)
			}
		case err != nil, n.spec.GetGateway() != "10.0.0.129", !slices.Equal(n.spec.GetDnsServers(), []string{"10.0.0.129"}), n.whyNoPackages() == "":
			t.Errorf("%s: got %+v, %v, want an isolated network with the host as gateway and resolver", cidr, n, err)
		}
	}
}

// A volume's name must identify at most one owner, so that deleting a machine never deletes a kept disk or another cluster's volume.
func FuzzVolumeNames(f *testing.F) {
	p, other := &hypervisor{Config: plugin.Config{ClusterID: "c"}}, &hypervisor{Config: plugin.Config{ClusterID: "cx"}}
	f.Add(p.keptName("db-1", 2, 3))
	f.Add(p.volumeName("m-1", rootVolume))
	f.Add("db-1_2.qcow2")
	f.Fuzz(func(t *testing.T, name string) {
		owners := 0
		for _, h := range []*hypervisor{p, other} {
			if slot, _, _ := h.slotOf(name); slot != "" {
				owners++
			}
			if h.machineOf(name) != "" {
				owners++
			}
		}
		maxOwners := 0
		if strings.HasPrefix(name, ownPrefix) {
			maxOwners = 1
		}
		if owners > maxOwners {
			t.Errorf("%q has %d owners, want at most %d", name, owners, maxOwners)
		}
	})
}

func FuzzParseImage(f *testing.F) {
	zeros := strings.Repeat("\x00", headerLength)
	for _, head := range []string{"", zeros, qcow2Magic + zeros, qcow2Magic + "\x00\x00\x00\x03\x01" + zeros} {
		f.Add([]byte(head))
	}
	f.Fuzz(func(t *testing.T, head []byte) {
		if v, err := parseImage("", head, 1); err == nil && v.format == qcow2 && string(head[backingAt:backingAt+8]) != zeros[:8] {
			t.Errorf("%q has a backing file, and was accepted", head)
		}
	})
}

// replayConn is a connection that reads prepared packets, and records what is written.
type replayConn struct {
	net.Conn
	packets io.Reader
	written strings.Builder
}

func (r *replayConn) Read(p []byte) (int, error)  { return r.packets.Read(p) }
func (r *replayConn) Write(p []byte) (int, error) { return r.written.Write(p) }

func packet(kind, serial uint32, payload string) string {
	header := make([]byte, packetHeader)
	binary.BigEndian.PutUint32(header, uint32(packetHeader+len(payload)))
	binary.BigEndian.PutUint32(header[typeAt:], kind)
	binary.BigEndian.PutUint32(header[serialAt:], serial)
	return string(header) + payload
}

func TestReplyOvertakesItsStream(t *testing.T) {
	before := packet(replyType, 1, "")
	data := packet(streamType, 2, "data")
	reply := packet(replyType, 2, "")
	end := packet(streamType, 2, "")
	for _, sent := range []string{reply + data + end, data + reply + end, data + end + reply} {
		got, err := io.ReadAll(&streamConn{Conn: &replayConn{packets: strings.NewReader(before + sent)}})
		if want := before + reply + data + end; string(got) != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

func TestDownloadIsFinished(t *testing.T) {
	ofDownload := func(kind, status uint32, payload string) string {
		p := []byte(packet(kind, 1, payload))
		binary.BigEndian.PutUint32(p[procedureAt:], volumeDownload)
		binary.BigEndian.PutUint32(p[statusAt:], status)
		return string(p)
	}
	content := ofDownload(replyType, statusOK, "") + ofDownload(streamType, statusContinue, "data")
	end, finish := ofDownload(streamType, statusContinue, ""), ofDownload(streamType, statusOK, "")
	daemon := &replayConn{packets: strings.NewReader(content + end + finish)}
	if got, err := io.ReadAll(&streamConn{Conn: daemon}); string(got) != content+finish {
		t.Errorf("read %q, %v, want the content and the confirmation", got, err)
	}
	if got := daemon.written.String(); got != finish {
		t.Errorf("libvirtd got %q, want %q", got, finish)
	}
}

func FuzzStreamConn(f *testing.F) {
	f.Add(packet(streamType, 1, "data") + packet(replyType, 1, ""))
	f.Add("SSH-2.0-OpenSSH_9.2p1 Debian-2\r\n")
	f.Fuzz(func(t *testing.T, sent string) {
		if got, _ := io.ReadAll(&streamConn{Conn: &replayConn{packets: strings.NewReader(sent)}}); len(got) > len(sent) {
			t.Errorf("%d bytes became %d, want no more than were sent", len(sent), len(got))
		}
	})
}
