package tmpl

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// ErrNotText is returned for bytes that are not UTF-8, which JSON and YAML cannot represent.
var ErrNotText = errors.New("the value is not UTF-8 text: encode it with b64enc")

// Quote returns text as a double-quoted string that Go, JSON and YAML all parse back to the same text. The result equals
// strconv.Quote's wherever that is valid in all three.
func Quote(text string) (string, error) {
	if !utf8.ValidString(text) {
		return "", ErrNotText
	}
	var out strings.Builder
	for _, r := range text {
		switch short := strings.IndexRune("\"\\\b\f\n\r\t", r); {
		case short >= 0:
			out.WriteString(`\` + `"\bfnrt`[short:short+1])
		case strconv.IsPrint(r), utf16.RuneLen(r) == 2: // JSON escapes these as two surrogates, which Go and YAML refuse.
			out.WriteRune(r)
		default:
			fmt.Fprintf(&out, `\u%04x`, r)
		}
	}
	return `"` + out.String() + `"`, nil
}

// quote implements the template function quote.
func (b *rendering) quote(value any) (string, error) {
	text, err := asText(value)
	if err == nil {
		err = b.spend(len(text))
	}
	if b.goQuotes != nil && b.goQuotes(text) {
		text = strconv.Quote(text)
	} else if err == nil {
		text, err = Quote(text)
	}
	if err != nil {
		return "", err
	}
	return text, b.spend(len(text))
}
