package host

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

// The part of the D-Bus wire format ("Message Protocol" in the specification) that a unitQuery needs: little-endian
// calls with string arguments, and replies made of strings, numbers and booleans.
const (
	methodCall, methodReturn, signal = 1, 2, 4

	fieldPath, fieldInterface, fieldMember, fieldReplySerial, fieldSignature = 1, 2, 3, 5, 8

	// A message starts with a fixed header, which has two lengths and the serial number at these offsets.
	bodyLengthAt, serialAt, fieldsLengthAt, headerSize = 4, 8, 12, 16

	maxMessage = 1 << 20
)

var (
	littleEndian = binary.LittleEndian
	errReply     = errors.New("unexpected reply from systemd")
)

// appendCall appends a method call. The signature is "as" for one array of the arguments, or has an "s" for each.
func appendCall(b []byte, serial uint32, path, iface, member, signature string, args ...string) []byte {
	// Alignment is relative to the start of the message, so it is built separately.
	m := make([]byte, headerSize, 512)
	copy(m, []byte{'l', methodCall, 0, 1})
	littleEndian.PutUint32(m[serialAt:], serial)
	m = appendString(append(pad(m, 8), fieldPath, 1, 'o', 0), path)
	m = appendString(append(pad(m, 8), fieldInterface, 1, 's', 0), iface)
	m = appendString(append(pad(m, 8), fieldMember, 1, 's', 0), member)
	m = append(append(pad(m, 8), fieldSignature, 1, 'g', 0, byte(len(signature))), signature+"\x00"...)
	littleEndian.PutUint32(m[fieldsLengthAt:], uint32(len(m)-headerSize))

	body := make([]byte, 0, 128)
	for _, arg := range args {
		body = appendString(body, arg)
	}
	m = pad(m, 8)
	start := len(m)
	if signature == "as" {
		m = littleEndian.AppendUint32(m, uint32(len(body)))
	}
	m = append(m, body...)
	littleEndian.PutUint32(m[bodyLengthAt:], uint32(len(m)-start))
	return append(b, m...)
}

func appendString(b []byte, s string) []byte {
	b = littleEndian.AppendUint32(pad(b, 4), uint32(len(s)))
	return append(append(b, s...), 0)
}

func pad(b []byte, alignment int) []byte {
	return append(b, make([]byte, roundUp(len(b), alignment)-len(b))...)
}

func roundUp(n, alignment int) int { return (n + alignment - 1) / alignment * alignment }

// readReply skips signals and returns the body of the next message, which must be a successful reply to the given call.
func readReply(r *bufio.Reader, serial uint32) ([]byte, error) {
	for {
		header, err := r.Peek(headerSize)
		if err != nil {
			return nil, err
		}
		kind, fields, body := header[1], littleEndian.Uint32(header[fieldsLengthAt:]), littleEndian.Uint32(header[bodyLengthAt:])
		if header[0] != 'l' || max(fields, body) > maxMessage {
			return nil, errReply
		}
		start := roundUp(headerSize+int(fields), 8)
		if kind == signal {
			if _, err := r.Discard(start + int(body)); err != nil {
				return nil, err
			}
			continue
		}
		m := make([]byte, start+int(body))
		if _, err := io.ReadFull(r, m); err != nil {
			return nil, err
		}
		replyTo := littleEndian.AppendUint32([]byte{fieldReplySerial, 1, 'u', 0}, serial)
		if kind != methodReturn || !bytes.Contains(m[headerSize:start], replyTo) {
			return nil, errReply
		}
		return m[start:], nil
	}
}

// decodeStrings decodes consecutive strings, starting at an offset in a body.
func decodeStrings(body []byte, at int, into ...*string) error {
	for _, s := range into {
		if at += 4; at > len(body) {
			return errReply
		}
		n := littleEndian.Uint32(body[at-4:])
		if n >= uint32(len(body)-at) {
			return errReply
		}
		*s = string(body[at:][:n])
		at = roundUp(at+len(*s)+1, 4)
	}
	return nil
}

// decodeVariant decodes a body that is one variant holding a string, a uint32 or a bool.
func decodeVariant(body []byte) (any, error) {
	const valueAt = 4 // after the padded one-letter signature
	if len(body) >= valueAt+4 {
		switch number := littleEndian.Uint32(body[valueAt:]); body[1] {
		case 'u':
			return number, nil
		case 'b':
			return number != 0, nil
		case 's':
			var s string
			err := decodeStrings(body, valueAt, &s)
			return s, err
		}
	}
	return nil, errReply
}
