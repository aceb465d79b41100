package spec

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

const (
	byteOrderMark = "\ufeff"
	noBreakSpace  = "\u00a0"
)

// normalizeEncoding removes the byte-order marks inside concatenated files, and rejects invalid UTF-8. UTF-16 with a byte-order mark is
// left to the parser.
func normalizeEncoding(s Source) ([]byte, *Problem) {
	if bytes.HasPrefix(s.Data, []byte{0xff, 0xfe}) || bytes.HasPrefix(s.Data, []byte{0xfe, 0xff}) {
		return s.Data, nil
	}
	if at := invalidAt(s.Data); at >= 0 {
		before := s.Data[:at]
		return nil, &Problem{
			File: s.Name, Line: 1 + bytes.Count(before, []byte("\n")), Column: at - bytes.LastIndexByte(before, '\n'),
			Message: "the file is not saved as UTF-8", Hint: "convert it to UTF-8; it may be Windows-1252 or Latin-1",
		}
	}
	return bytes.ReplaceAll(s.Data, []byte("\n"+byteOrderMark), []byte("\n")), nil
}

func invalidAt(data []byte) int {
	for i := 0; i < len(data); {
		r, size := utf8.DecodeRune(data[i:])
		if r == utf8.RuneError && size == 1 {
			return i
		}
		i += size
	}
	return -1
}

// explainSpaces adds a hint to problems on lines with a no-break space, which editors do not show.
func explainSpaces(s Source, problems Problems) {
	if !bytes.Contains(s.Data, []byte(noBreakSpace)) {
		return
	}
	lines := strings.Split(string(s.Data), "\n")
	for i := range problems {
		// The parser may report the line after the faulty one.
		for _, n := range []int{problems[i].Line, problems[i].Line - 1} {
			if problems[i].File == s.Name && n > 0 && n <= len(lines) && strings.Contains(lines[n-1], noBreakSpace) {
				problems[i].Hint = "the line contains a no-break space, probably from a web page or word processor: replace it with a normal space"
				break
			}
		}
	}
}
