package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
)

// The layout of the header of a libvirt RPC packet, which begins with the packet's length (libvirt.org/kbase/internals/rpc.html).
const (
	procedureAt  = 12 // offset of the procedure's number
	typeAt       = 16 // offset of the packet type
	serialAt     = 20 // offset of the call's serial number
	statusAt     = 24 // offset of the status
	packetHeader = 28 // length of the header

	replyType  = 1
	streamType = 3

	statusOK       = 0 // In a stream it asks to finish, or confirms that.
	statusContinue = 2

	// volumeDownload is the number of a procedure (libvirt, src/remote/remote_protocol.x).
	volumeDownload = 209

	// maxPacket is VIR_NET_MESSAGE_MAX plus the length field. It also bounds the stream data that streamConn buffers.
	maxPacket = 32<<20 + 4
)

// readPacket returns the next packet, including its length field.
func readPacket(r io.Reader) ([]byte, error) {
	var packet bytes.Buffer
	if _, err := io.CopyN(&packet, r, packetHeader); err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(packet.Bytes()))
	if length < packetHeader || length > maxPacket {
		return nil, errors.New("this is not libvirt's protocol")
	}
	_, err := io.CopyN(&packet, r, length-packetHeader)
	return packet.Bytes(), err
}

// streamConn is a connection that corrects two faults in how go-libvirt reads streams. It relies on a session making one call at a time.
//
// It reorders incoming packets, so that the reply to a call comes before the call's stream data. A busy libvirtd may send the data first.
// go-libvirt would then mistake the data for the reply and the reply for the end of the stream, and return an empty download without an
// error.
//
// It also finishes each download, which go-libvirt would leave open until the connection ends. If that happens during a later call,
// libvirtd 9.0 can free the open stream twice and crash.
type streamConn struct {
	net.Conn
	// replied is the serial of the last reply.
	replied uint32
	// deferred has the stream packets that wait for their reply, and ready has the bytes for Read to return.
	deferred, ready bytes.Buffer
}

func (c *streamConn) Read(p []byte) (int, error) {
	for c.ready.Len() == 0 {
		packet, err := readPacket(c.Conn)
		if err != nil {
			return 0, err
		}
		switch kind, serial := binary.BigEndian.Uint32(packet[typeAt:]), binary.BigEndian.Uint32(packet[serialAt:]); {
		case endsDownload(packet):
			// go-libvirt gets libvirtd's confirmation in place of this packet, and so returns only once the stream is closed.
			binary.BigEndian.PutUint32(packet[statusAt:], statusOK)
			if _, err := c.Write(packet); err != nil {
				return 0, err
			}
		case kind == replyType:
			c.replied = serial
			c.ready.Write(packet)
			c.ready.Write(c.deferred.Bytes())
			c.deferred.Reset()
		case kind != streamType || serial <= c.replied:
			c.ready.Write(packet)
		case c.deferred.Len() > maxPacket:
			return 0, errors.New("libvirtd streams without a reply")
		default:
			c.deferred.Write(packet)
		}
	}
	return c.ready.Read(p)
}

// endsDownload reports whether a packet is the empty one that follows the last data of a download.
func endsDownload(packet []byte) bool {
	field := func(at int) uint32 { return binary.BigEndian.Uint32(packet[at:]) }
	return len(packet) == packetHeader &&
		field(procedureAt) == volumeDownload && field(typeAt) == streamType && field(statusAt) == statusContinue
}
