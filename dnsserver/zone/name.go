package zone

import (
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/dnsserver/internal/wire"
)

// Bounds of RFC 1035 section 2.3.4.
const (
	maxName  = wire.MaxName
	maxLabel = wire.MaxLabel
)

// AppendName appends the wire form (RFC 1035 section 3.1) of an absolute name in lower case. A final dot is optional. Escapes are not
// supported, since host names need none.
func AppendName(dst []byte, name string) ([]byte, error) {
	start := len(dst)
	trimmed := strings.TrimSuffix(name, ".")
	if trimmed != "" {
		for label := range strings.SplitSeq(trimmed, ".") {
			if len(label) == 0 || len(label) > maxLabel {
				return nil, fmt.Errorf("name %q: a label has %d octets, not 1 to %d", name, len(label), maxLabel)
			}
			dst = append(dst, byte(len(label)))
			for i := range len(label) {
				c := label[i]
				if c <= ' ' || c >= 0x7f || c == '\\' || c == '"' {
					return nil, fmt.Errorf("name %q: character %q is not allowed", name, c)
				}
				dst = append(dst, lower(c))
			}
		}
	}
	dst = append(dst, 0)
	if len(dst)-start > maxName {
		return nil, fmt.Errorf("name %q: longer than %d octets", name, maxName)
	}
	return dst, nil
}

func lower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c + ('a' - 'A')
	}
	return c
}

// scanName returns the offset after the name at off, which must not be compressed.
func scanName[T string | []byte](msg T, off int) (int, bool) {
	start := off
	for off < len(msg) {
		n := int(msg[off])
		off++
		if n == 0 {
			return off, off-start <= maxName
		}
		if n > maxLabel {
			return 0, false
		}
		off += n
	}
	return 0, false
}

// SkipName returns the offset after the name at off, which may end in a compression pointer. The pointer is not followed.
func SkipName(msg []byte, off int) (int, bool) { return wire.SkipName(msg, off) }

// textOf returns the presentation form, with final dot, of a wire name made by AppendName.
func textOf[T string | []byte](wire T) string {
	if len(wire) <= 1 {
		return "."
	}
	text := make([]byte, 0, len(wire))
	for i := 0; wire[i] != 0; i += 1 + int(wire[i]) {
		text = append(append(text, wire[i+1:i+1+int(wire[i])]...), '.')
	}
	return string(text)
}

// Labels returns the number of labels of an uncompressed wire name, the root not counted.
func Labels(name []byte) (n int) {
	for i := 0; name[i] != 0; i += 1 + int(name[i]) {
		n++
	}
	return n
}

// TextName returns the presentation form of an uncompressed wire name, with final dot and without escaping. It returns "" for an invalid
// name.
func TextName[T string | []byte](data T) string {
	if end, ok := scanName(data, 0); !ok || end != len(data) {
		return ""
	}
	return textOf(data)
}
