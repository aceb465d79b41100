package dnsserver

import (
	"encoding/binary"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

const optionHeaderLen = 4

// appendOptionHeader appends the code and length of an EDNS option (RFC 6891 section 6.1.2). The caller then appends size bytes of data.
func appendOptionHeader(dst []byte, code uint16, size int) []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(dst, code), uint16(size))
}

// appendError appends an extended error (RFC 8914) without text.
func appendError(dst []byte, code uint16) []byte {
	return binary.BigEndian.AppendUint16(appendOptionHeader(dst, zone.OptionError, 2), code)
}

// appendKeepalive appends how long we keep an idle connection, in tenths of a second (RFC 7828).
func appendKeepalive(dst []byte, idle time.Duration) []byte {
	tenths := uint16(min(idle/(100*time.Millisecond), 1<<16-1))
	return binary.BigEndian.AppendUint16(appendOptionHeader(dst, dns.EDNS0TCPKEEPALIVE, 2), tenths)
}
